//! Fills a real etcd up to its quota, and passes its sizes and alarms to simulated machines.

use crate::etcd::RealEtcd;
use anyhow::{Context, Result, bail, ensure};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use ichor_simulator::{Database, EtcdData};
use serde_json::{Value, json};
use std::fs::File;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

/// The key that fills the database with its revisions.
const KEY: &str = "/filling";

/// Number of keys that are written only to be deleted later, because a full etcd allows no other change.
const SPARE_KEYS: u32 = 50;

fn spare_key(number: u32) -> Value {
    json!({"key": BASE64_STANDARD.encode(format!("/spare/{number}"))})
}

/// The etcd of [`ControlPlane::start_with_quota`](crate::ControlPlane::start_with_quota). The methods block.
#[derive(Clone, Debug)]
pub struct SmallEtcd(pub RealEtcd);

impl SmallEtcd {
    /// Overwrites one key until etcd raises the alarm NOSPACE.
    pub fn fill(&self) -> Result<()> {
        for number in 0..SPARE_KEYS {
            self.post("kv/put", &spare_key(number))?;
        }
        let value = BASE64_STANDARD.encode(vec![7; 256 << 10]);
        let put = json!({"key": BASE64_STANDARD.encode(KEY), "value": value});
        for _ in 0..1000 {
            match self.post("kv/put", &put) {
                Err(error) if error.to_string().contains("database space exceeded") => {
                    return Ok(());
                }
                other => drop(other?),
            }
        }
        bail!("etcd has no small quota")
    }

    /// Drops all old revisions, as kube-apiserver does every five minutes. The file keeps its size.
    pub fn compact(&self) -> Result<()> {
        let status = self.post("maintenance/status", &json!({}))?;
        let request = json!({"revision": status["header"]["revision"], "physical": true});
        self.post("kv/compaction", &request)?;
        // etcd counts the pages as unused only after later changes, which it commits every 100 ms.
        for number in 0..SPARE_KEYS {
            let database = self.database()?.context("no database")?;
            if database.size_in_use < database.size / 3 {
                return Ok(());
            }
            self.post("kv/deleterange", &spare_key(number))?;
            std::thread::sleep(Duration::from_millis(100));
        }
        bail!("etcd still uses the pages of the old revisions")
    }

    /// Calls the JSON gateway of etcd.
    fn post(&self, path: &str, body: &Value) -> Result<Value> {
        let (url, body) = (self.0.url()?, body.to_string());
        let address = url.trim_start_matches("http://");
        let mut stream = TcpStream::connect(address)?;
        stream.set_read_timeout(Some(crate::wait::TIMEOUT))?;
        let length = body.len();
        let request = format!(
            "POST /v3/{path} HTTP/1.0\r\nHost: {address}\r\nContent-Length: {length}\r\n\r\n{body}"
        );
        stream.write_all(request.as_bytes())?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer)?;
        let (head, body) = answer.split_once("\r\n\r\n").context("no answer of etcd")?;
        ensure!(head.split(' ').nth(1) == Some("200"), "{path}: {body}");
        Ok(serde_json::from_str(body)?)
    }
}

impl EtcdData for SmallEtcd {
    fn snapshot(&self) -> Result<File> {
        self.0.snapshot()
    }

    fn database(&self) -> Result<Option<Database>> {
        let status = self.post("maintenance/status", &json!({}))?;
        let bytes = |field: &str| status[field].as_str().unwrap_or_default().parse();
        let errors = status["errors"].as_array().into_iter().flatten();
        Ok(Some(Database {
            size: bytes("dbSize")?,
            size_in_use: bytes("dbSizeInUse")?,
            alarms: errors
                .filter_map(Value::as_str)
                .map(str::to_owned)
                .collect(),
        }))
    }

    fn defragment(&self) -> Result<()> {
        self.post("maintenance/defragment", &json!({})).map(drop)
    }

    /// Does what etcd's client does for a request without a member.
    fn disarm(&self) -> Result<()> {
        let listed = self.post("maintenance/alarm", &json!({"action": "GET"}))?;
        for alarm in listed["alarms"].as_array().into_iter().flatten() {
            let mut request = alarm.clone();
            request["action"] = json!("DEACTIVATE");
            self.post("maintenance/alarm", &request)?;
        }
        Ok(())
    }
}
