# Requests a client certificate for the Talos API with a certificate signing request. Another person with verb "approve"
# approves it:
#
#   ichor access approve worker-7-disk
#
# The certificate is then in status.certificate. ichor talosconfig creates such a request, and writes the talosconfig.
apiVersion: ichor.maesh.dev/v1alpha1
kind: TalosAccessRequest
metadata:
  name: worker-7-disk
  namespace: ichor-system
spec:
  clusterRef:
    name: prod
  role: os:reader
  reason: look into the slow disk of worker-7
  duration: 8h
  # Only the public key is used. The private key stays with the requester.
  csr: |
    -----BEGIN CERTIFICATE REQUEST-----
    MIGPMEMCAQAwEDEOMAwGA1UEAwwFYWxpY2UwKjAFBgMrZXADIQBv94ROUROzCiJ5
    mqC06b64C8wSoJlF//LYeMkKXVfAXaAAMAUGAytlcANBAISmAIP9EUTw5EQ+F3+q
    U6HhbFi3GEVKQ33zFJYQ3q8T67TKK6cDWA2L60dAAeMKQMbbYwBpf6IWaliRHvO5
    nwA=
    -----END CERTIFICATE REQUEST-----
