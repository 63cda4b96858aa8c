//! The types of Kubernetes into which Talos's controllers decode settings, with the errors of `runtime.DefaultUnstructuredConverter`.
//!
//! The converter does not say which value has the wrong type. Here, the error quotes it, so that a test can see whether an error leaks.

use serde_json::Value;

use Shape::{Any, Bool, Duration, Float, Int, List, Map, Struct, Text};

/// A type of Go.
pub enum Shape {
    Any,
    Bool,
    Int,
    Float,
    Text,
    Duration,
    List(&'static Shape),
    Map(&'static Shape),
    /// The names of the fields of each type, separated by spaces.
    Struct(&'static [(&'static str, Shape)]),
}

/// `KubeletConfiguration` of Kubernetes 1.37. Nested structures are not checked.
pub const KUBELET: Shape = Struct(&[
    (
        "cgroupsPerQOS cpuCFSQuota enableContentionProfiling enableControllerAttachDetach enableDebugFlagsHandler enableDebuggingHandlers \
         enableProfilingHandler enableServer enableSystemLogHandler enableSystemLogQuery failCgroupV1 failSwapOn kernelMemcgNotification \
         localStorageCapacityIsolation makeIPTablesUtilChains mergeDefaultEvictionSettings registerNode runOnce serializeImagePulls \
         serverTLSBootstrap singleProcessOOMKill",
        Bool,
    ),
    (
        "containerLogMaxFiles containerLogMaxWorkers eventBurst eventRecordQPS evictionMaxPodGracePeriod healthzPort \
         imageGCHighThresholdPercent imageGCLowThresholdPercent iptablesDropBit iptablesMasqueradeBit kubeAPIBurst kubeAPIQPS maxOpenFiles \
         maxParallelImagePulls maxPods nodeLeaseDurationSeconds nodeStatusMaxImages oomScoreAdj podPidsLimit podsPerCore readOnlyPort \
         registryBurst registryPullQPS",
        Int,
    ),
    ("memoryThrottlingFactor", Float),
    (
        "address cgroupDriver clusterDomain configMapAndSecretChangeDetectionStrategy containerLogMaxSize containerRuntimeEndpoint \
         contentType cpuManagerPolicy hairpinMode healthzBindAddress imagePullCredentialsVerificationPolicy imageServiceEndpoint \
         kubeReservedCgroup memoryManagerPolicy memoryReservationPolicy podCIDR podLogsDir providerID reservedSystemCPUs \
         showHiddenMetricsForVersion staticPodURL systemReservedCgroup tlsCertFile tlsMinVersion tlsPrivateKeyFile topologyManagerPolicy \
         topologyManagerScope volumePluginDir",
        Text,
    ),
    (
        "containerLogMonitorInterval cpuCFSQuotaPeriod cpuManagerReconcilePeriod evictionPressureTransitionPeriod fileCheckFrequency \
         httpCheckFrequency imageMaximumGCAge imageMinimumGCAge nodeStatusReportFrequency nodeStatusUpdateFrequency runtimeRequestTimeout \
         shutdownGracePeriod shutdownGracePeriodCriticalPods streamingConnectionIdleTimeout syncFrequency volumeStatsAggPeriod",
        Duration,
    ),
    (
        "allowedUnsafeSysctls clusterDNS enforceNodeAllocatable preloadedImagesVerificationAllowlist tlsCipherSuites",
        List(&Text),
    ),
    (
        "registerWithTaints reservedMemory shutdownGracePeriodByPodPriority tlsCurvePreferences",
        List(&Any),
    ),
    (
        "cpuManagerPolicyOptions defaultPodSysctls evictionHard evictionMinimumReclaim evictionSoft evictionSoftGracePeriod kubeReserved \
         qosReserved systemReserved topologyManagerPolicyOptions",
        Map(&Text),
    ),
    ("featureGates", Map(&Bool)),
    (
        "crashLoopBackOff logging memorySwap staticPodURLHeader tracing userNamespaces",
        Map(&Any),
    ),
]);

/// A part of `KubeSchedulerConfiguration`.
pub const SCHEDULER: Shape = Struct(&[
    (
        "parallelism percentageOfNodesToScore podInitialBackoffSeconds podMaxBackoffSeconds",
        Int,
    ),
    ("delayCacheUntilActive", Bool),
    ("clientConnection leaderElection", Map(&Any)),
    ("extenders profiles", List(&Map(&Any))),
]);

/// A part of `AuthenticationConfiguration`.
pub const AUTHENTICATION: Shape = Struct(&[
    (
        "anonymous",
        Struct(&[("enabled", Bool), ("conditions", List(&Map(&Any)))]),
    ),
    ("jwt", List(&AUTHENTICATOR)),
]);

const AUTHENTICATOR: Shape = Struct(&[
    (
        "issuer",
        Struct(&[
            (
                "audienceMatchPolicy certificateAuthority discoveryURL url",
                Text,
            ),
            ("audiences", List(&Text)),
        ]),
    ),
    ("claimMappings", Map(&Any)),
    ("claimValidationRules userValidationRules", List(&Map(&Any))),
]);

/// The `Policy` of the audit log.
pub const AUDIT_POLICY: Shape = Struct(&[
    ("apiVersion kind", Text),
    ("metadata", Map(&Any)),
    ("omitManagedFields", Bool),
    ("omitStages", List(&Text)),
    ("rules", List(&AUDIT_RULE)),
]);

const AUDIT_RULE: Shape = Struct(&[
    ("level", Text),
    (
        "namespaces nonResourceURLs omitStages userGroups users verbs",
        List(&Text),
    ),
    ("omitManagedFields", Bool),
    (
        "resources",
        List(&Struct(&[
            ("group", Text),
            ("resourceNames resources", List(&Text)),
        ])),
    ),
]);

impl Shape {
    /// Returns the error for a wrong type. Unknown fields are ignored.
    pub fn error(&self, value: &Value) -> Option<String> {
        self.decode(value, "", &mut Vec::new()).err()
    }

    /// Returns the error for a wrong type, or for unknown fields.
    pub fn strict_error(&self, value: &Value) -> Option<String> {
        let mut unknown = Vec::new();
        if let Err(error) = self.decode(value, "", &mut unknown) {
            return Some(error);
        }
        (!unknown.is_empty()).then(|| format!("strict decoding error: {}", unknown.join(", ")))
    }

    fn decode(&self, value: &Value, path: &str, unknown: &mut Vec<String>) -> Result<(), String> {
        let below = |key: &str| format!("{path}.{key}").trim_start_matches('.').to_owned();
        let problem = match (self, value) {
            (Any, _)
            | (_, Value::Null)
            | (Bool, Value::Bool(_))
            | (Float, Value::Number(_))
            | (Text, Value::String(_)) => return Ok(()),
            (Int, Value::Number(number)) if number.as_f64().map(f64::fract) == Some(0.0) => {
                return Ok(());
            }
            (Duration, Value::String(text)) if is_duration(text) => return Ok(()),
            (List(shape), Value::Array(items)) => {
                return items.iter().enumerate().try_for_each(|(index, item)| {
                    shape.decode(item, &format!("{path}[{index}]"), unknown)
                });
            }
            (Map(shape), Value::Object(fields)) => {
                let mut fields = fields.iter();
                return fields
                    .try_for_each(|(key, field)| shape.decode(field, &below(key), unknown));
            }
            (Struct(known), Value::Object(fields)) => {
                for (key, field) in fields {
                    match shape_of(known, key) {
                        Some(shape) => shape.decode(field, &below(key), unknown)?,
                        None => unknown.push(format!("unknown field {:?}", below(key))),
                    }
                }
                return Ok(());
            }
            (Bool, _) => "unrecognized type: bool",
            (Int, _) => "unrecognized type: int32",
            (Float, _) => "unrecognized type: float64",
            (Text, _) => "unrecognized type: string",
            (Duration, Value::String(_)) => "time: invalid duration",
            (Duration, _) => "json: cannot unmarshal number into Go value of type string",
            (List(_), _) => "cannot restore slice",
            (Map(_), _) => "cannot restore map",
            (Struct(_), _) => "cannot restore struct",
        };
        Err(format!("{problem} (field {path:?} is {value})"))
    }
}

fn shape_of<'a>(known: &'a [(&str, Shape)], key: &str) -> Option<&'a Shape> {
    let mut groups = known.iter();
    let (_, shape) = groups.find(|(names, _)| names.split(' ').any(|name| name == key))?;
    Some(shape)
}

/// Returns whether a text is a duration of Go, such as `1m30s`.
fn is_duration(text: &str) -> bool {
    let is_numeric = |letter: char| letter.is_ascii_digit() || letter == '.';
    let text = text.trim_start_matches(['-', '+']);
    let mut units = text.split(is_numeric).filter(|unit| !unit.is_empty());
    let has_units = text.starts_with(is_numeric)
        && !text.ends_with(is_numeric)
        && units.all(|unit| ["ns", "us", "µs", "ms", "s", "m", "h"].contains(&unit));
    has_units || text == "0"
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_kubelet_has_only_known_fields_with_their_types() {
        for (config, want) in [
            (json!({"maxPods": 200, "shutdownGracePeriod": "1m30s"}), ""),
            (json!({"featureGates": {"A": true}, "logging": null}), ""),
            (json!({"maxPod": 200}), r#"unknown field "maxPod""#),
            (json!({"maxPods": "many"}), r#""maxPods" is "many""#),
            (json!({"maxPods": 1.5}), "int32"),
            (json!({"shutdownGracePeriod": 60}), "cannot unmarshal"),
            (json!({"shutdownGracePeriod": "60"}), "invalid duration"),
            (json!({"shutdownGracePeriod": "1d"}), "invalid duration"),
            (json!({"clusterDNS": ["a", 1]}), r#""clusterDNS[1]" is 1"#),
            (json!({"kubeReserved": {"cpu": 1}}), "kubeReserved.cpu"),
        ] {
            let error = KUBELET.strict_error(&config).unwrap_or_default();
            assert_eq!(error.is_empty(), want.is_empty(), "{config}: {error}");
            assert!(error.contains(want), "{config}: {error}");
        }
    }
}
