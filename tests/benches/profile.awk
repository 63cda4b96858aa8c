# Adds up the samples of a profile by part. docs/development/benchmarks.md describes how to record the profile.
# Usage: perf report --stdio --quiet --fields sample,sym | awk -f tests/benches/profile.awk
#
# A sample belongs to the first part that matches the name of its function, regardless of the caller.
function part() {
	if (/\[k\]|[sS]yscall|__libc_(recv|send|read|write)|writev|epoll_wait/) return "kernel"
	if (/memmove|memcpy/) return "copying memory"
	if (/ _?mi_|__rust_.*alloc|raw_vec|gcWriteBarrier/) return "allocation and garbage collection"
	if (/ runtime\..*([aA]lloc|gc|GC|[sS]can|[sS]pan|[sS]weep|[mM]ark|[hH]eap|mcache|mcentral|wb[BM]|Barrier|[oO]bject|memclr|slice|typePointers)/) return "allocation and garbage collection"
	if (/rustls|[ <]ring(::|_core)|aesni|crypto\//) return "TLS"
	if (/[ <]kube_(client|core)|::authorization::|LiveCluster|hyper(_util)?::client|proto::h1|httparse|hyper_timeout|tower_http|tower::(buffer|retry)/) return "client for access reviews"
	if (/client-go|api\/authorization|protobuf|http2?\..*([cC]lient|Transport)/) return "client for access reviews"
	if (/[ <](h2|hyper|hyper_util|http|http_body_util|axum|axum_core|tower|matchit|bytes|slab|tokio_util)::|ichor_webhook::(server|body)|net\/(http|textproto|url)|bufio/) return "HTTP/2 and routing"
	if (/tracing|sharded_slab|prometheus|::metrics::|logr|klog|pkg\/log/) return "spans and metrics"
	if (/::ser::|ichor_webhook::answer|json\..*([eE]ncode|append|\.Marshal)/) return "encoding, mainly the answer"
	if (/serde|from_utf8|ichor_webhook::(review|bounds|stored)|json[.\/]| reflect\./) return "decoding"
	if (/ichor_(webhook|crds|core)|ipnet|core::net| main\.|netip|regexp|validation|controller-runtime/) return "rules and their lookups"
	if (/tokio|mio::|futures|clock_gettime| runtime\.| context\.|sync\./) return "runtime"
	return "other"
}

$1 ~ /^[0-9]+$/ {
	samples[part()] += $1
	total += $1
}

END {
	for (name in samples) printf "%5.1f%%  %s\n", 100 * samples[name] / total, name | "sort -rn"
	close("sort -rn")
	print total, "samples"
}
