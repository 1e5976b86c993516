package main

import (
	"net"
	"syscall"
)

// A record of TLS 1.3 adds a header, the type of its content and an authentication tag. Source: RFC 8446, section 5.2.
const (
	recordBytesMax      = 16 << 10
	recordOverheadBytes = 5 + 1 + 16
)

// All connections share it, because it is never written: with MSG_TRUNC, Linux discards the bytes.
var discardBuffer = make([]byte, 4<<20)

// A countingConn counts the encrypted bytes that arrive.
type countingConn struct {
	*net.TCPConn
	received int64
}

func (c *countingConn) Read(buffer []byte) (int, error) {
	count, err := c.TCPConn.Read(buffer)
	c.received += int64(count)
	return count, err
}

// discardToEnd counts what arrives until the other side closes, without copying it out of the kernel.
func (c *countingConn) discardToEnd() error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	var receiveErr error
	waitErr := raw.Read(func(socket uintptr) (isDone bool) {
		for {
			var count int
			count, _, receiveErr = syscall.Recvfrom(int(socket), discardBuffer, syscall.MSG_TRUNC)
			if count <= 0 {
				return receiveErr != syscall.EAGAIN
			}
			c.received += int64(count)
		}
	})
	if waitErr != nil {
		return waitErr
	}
	return receiveErr
}

// encryptedSizeMin leaves out headers and session tickets, so only a digest shows that the last few bytes are missing.
func encryptedSizeMin(size int64) int64 {
	return size + size/recordBytesMax*recordOverheadBytes
}
