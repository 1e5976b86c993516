# Default configuration of a node in a container. To change it, mount a file over this one, at
# /etc/meridian/config.yaml, or set single keys by MERIDIAN_… in the environment.
data: /data
# All addresses here are those of the container. Who can reach the node depends on how its ports are published.
# So the node starts only with TLS and accounts, or with MERIDIAN_INSECURE=true.
listen: { registry: 0.0.0.0:5000, peer: 0.0.0.0:7000, ops: 0.0.0.0:9000 }
