package main

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"regexp"
	"strings"
	"time"
)

// The timeouts of containerd. It has none for a whole body; bodyTimeout only ends a run that would never end.
const (
	dialTimeout      = 30 * time.Second
	handshakeTimeout = 10 * time.Second
	headerTimeout    = 30 * time.Second
	bodyTimeout      = 5 * time.Minute
)

// The servers on this machine have throwaway certificates.
var tlsConfig = &tls.Config{InsecureSkipVerify: true, MinVersion: tls.VersionTLS13}

var bearerChallenge = regexp.MustCompile(`realm="https?://[^/]*([^"]*)",\s*service="([^"]*)"`)

type descriptor struct {
	Digest string
	Size   int64
}

// A host sends the requests of one pull by containerd, and repeats none that fails.
type host struct {
	dialer        *net.Dialer
	client        *http.Client
	authorization string
}

// newHost returns a host without connections. Each number has a loopback address of its own.
func newHost(number int) *host {
	address := net.IPv4(127, 1, byte(number/250), byte(number%250+1))
	dialer := &net.Dialer{Timeout: dialTimeout, LocalAddr: &net.TCPAddr{IP: address}}
	transport := &http.Transport{
		DialContext:           dialer.DialContext,
		TLSClientConfig:       tlsConfig,
		TLSHandshakeTimeout:   handshakeTimeout,
		ResponseHeaderTimeout: headerTimeout,
	}
	return &host{dialer: dialer, client: &http.Client{Transport: transport, Timeout: bodyTimeout}}
}

// pull returns how many bytes of layers arrived, and an error for each request that failed.
func (h *host) pull(verifiesLayers bool) (received int64, failures []error) {
	defer h.client.CloseIdleConnections()
	layers, err := h.readMetadata()
	if err != nil {
		return 0, []error{err}
	}

	download := h.discardBlob
	if verifiesLayers {
		download = h.verifyBlob
	}
	type result struct {
		received int64
		err      error
	}
	results := make(chan result)
	for _, layer := range layers {
		go func(layer descriptor) {
			count, err := download(layer)
			results <- result{count, err}
		}(layer)
	}
	for range layers {
		layer := <-results
		received += layer.received
		if layer.err != nil {
			failures = append(failures, failure("layer", layer.err))
		}
	}
	return received, failures
}

func (h *host) readMetadata() (layers []descriptor, err error) {
	response, err := h.logInFor("HEAD", manifestPath(*tag))
	if err != nil {
		return nil, failure("tag or login", err)
	}
	var manifest struct {
		Config descriptor
		Layers []descriptor
	}
	if err := h.getJSON(manifestPath(response.Header.Get("Docker-Content-Digest")), &manifest); err != nil {
		return nil, failure("manifest", err)
	}
	if _, err := h.verifyBlob(manifest.Config); err != nil {
		return nil, failure("config", err)
	}
	return manifest.Layers, nil
}

// logInFor sends a request without credentials and, if it is challenged, again with those that the registry asks for.
func (h *host) logInFor(method, path string) (*http.Response, error) {
	response, _, err := h.send(method, path, io.Discard)
	if response == nil || response.StatusCode != http.StatusUnauthorized {
		return response, err
	}
	h.authorization = *basicAuthorization
	if challenge := bearerChallenge.FindStringSubmatch(response.Header.Get("WWW-Authenticate")); challenge != nil {
		var answer struct{ Token string }
		tokenPath := fmt.Sprintf("%s?scope=repository:%s:pull&service=%s", challenge[1], *repository, challenge[2])
		if err := h.getJSON(tokenPath, &answer); err != nil {
			return nil, err
		}
		h.authorization = "Bearer " + answer.Token
	}
	response, _, err = h.send(method, path, io.Discard)
	return response, err
}

func (h *host) verifyBlob(blob descriptor) (int64, error) {
	hash := sha256.New()
	_, received, err := h.send("GET", blobPath(blob), hash)
	if err == nil && fmt.Sprintf("sha256:%x", hash.Sum(nil)) != blob.Digest {
		err = errors.New("wrong bytes")
	}
	return received, err
}

// discardBlob downloads on a new connection and decrypts only the headers, which leaves the cores to the registry.
func (h *host) discardBlob(blob descriptor) (int64, error) {
	tcp, err := h.dialer.Dial("tcp", *registry)
	if err != nil {
		return 0, err
	}
	defer tcp.Close()
	wire := &countingConn{TCPConn: tcp.(*net.TCPConn)}
	secure := tls.Client(wire, tlsConfig)
	tcp.SetDeadline(time.Now().Add(handshakeTimeout))
	if err := secure.Handshake(); err != nil {
		return 0, nameTimeout(err, "TLS handshake timeout")
	}

	wire.received = 0
	tcp.SetDeadline(time.Now().Add(headerTimeout))
	request := h.newRequest("GET", blobPath(blob))
	request.Close = true
	if err := request.Write(secure); err != nil {
		return 0, err
	}
	response, err := http.ReadResponse(bufio.NewReader(secure), request)
	if err != nil {
		return 0, nameTimeout(err, "timeout awaiting response headers")
	}
	if response.StatusCode != http.StatusOK {
		return 0, fmt.Errorf("status %d", response.StatusCode)
	}

	tcp.SetDeadline(time.Now().Add(bodyTimeout))
	if err := wire.discardToEnd(); err != nil {
		return wire.received, err
	}
	if wire.received < encryptedSizeMin(blob.Size) {
		return wire.received, io.ErrUnexpectedEOF
	}
	return blob.Size, nil
}

func (h *host) getJSON(path string, target any) error {
	var body bytes.Buffer
	if _, _, err := h.send("GET", path, &body); err != nil {
		return err
	}
	return json.Unmarshal(body.Bytes(), target)
}

// send returns an error, together with the response, for any status but 200.
func (h *host) send(method, path string, body io.Writer) (*http.Response, int64, error) {
	response, err := h.client.Do(h.newRequest(method, path))
	if err != nil {
		return nil, 0, err
	}
	defer response.Body.Close()
	received, err := io.Copy(body, response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("status %d", response.StatusCode)
	}
	return response, received, err
}

func (h *host) newRequest(method, path string) *http.Request {
	request, err := http.NewRequest(method, "https://"+*registry+path, nil)
	if err != nil {
		panic(err)
	}
	request.Header.Set("User-Agent", *userAgent)
	request.Header.Set("Accept", "application/vnd.oci.image.manifest.v1+json, application/vnd.oci.image.index.v1+json, */*")
	if h.authorization != "" {
		request.Header.Set("Authorization", h.authorization)
	}
	return request
}

func manifestPath(reference string) string {
	return "/v2/" + *repository + "/manifests/" + reference
}

func blobPath(blob descriptor) string {
	return "/v2/" + *repository + "/blobs/" + blob.Digest
}

// nameTimeout gives a timeout the text that it has in net/http, so that both count as one cause.
func nameTimeout(err error, text string) error {
	if os.IsTimeout(err) {
		return errors.New(text)
	}
	return err
}

// failure keeps only the innermost cause: the rest has addresses and ports, which differ from host to host.
func failure(step string, err error) error {
	causes := strings.Split(err.Error(), ": ")
	return fmt.Errorf("%s: %s", step, causes[len(causes)-1])
}
