ipam: {mode: cluster-pool}
kubeProxyReplacement: false
image: {tag: ""}
note: ""
# Adds a hook that never ends, so that Helm can be killed in its work.
hang: false
