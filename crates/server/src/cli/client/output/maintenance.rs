//! Prints the answers of single members, and alarms.

use std::io::{Write as _, stderr};
use std::time::Duration;

use crate::etcd_output::{At, Health, Reply};
use quorate_api::etcd::LOST_WRITES_TYPE;
use quorate_api::proto::etcdserverpb as wire;
use quorate_etcd_client::{Answers, EndpointError, Result};
use quorate_process::doctor::report;
use quorate_store_service::lost_writes::LOST_WRITES;
use serde_json::{Value, json};

use super::{Dialect, Output, OutputFormat, table};
use crate::doctor::Finding;

impl Output {
    /// Prints a line per alarm, in etcdctl's format, which has decimal member IDs.
    pub(crate) fn alarms(&self, response: &wire::AlarmResponse) -> Result<()> {
        let alarms = &response.alarms;
        let name = |alarm: &wire::AlarmMember| match alarm.alarm {
            LOST_WRITES_TYPE => LOST_WRITES,
            _ => alarm.alarm().as_str_name(),
        };
        let line = |alarm: &wire::AlarmMember| {
            format!("memberID:{} alarm:{} \n", alarm.member_id, name(alarm))
        };
        let json = |alarm: &wire::AlarmMember| {
            let member = format!("{:x}", alarm.member_id);
            json!({ "member": member, "alarm": name(alarm) })
        };
        self.show(
            Reply::Alarms(response),
            || alarms.iter().map(line).collect::<String>().into_bytes(),
            || json!({ "alarms": alarms.iter().map(json).collect::<Vec<_>>() }),
        )
    }

    /// Prints a number.
    pub(crate) fn count(&self, count: u64) -> Result<()> {
        self.print(|| format!("{count}\n").into_bytes(), || json!({ "count": count }))
    }

    /// Prints whether each check passed, and whether all did.
    pub(crate) fn checks(&self, checks: &[(bool, String)]) -> Result<()> {
        let word = |passed| if passed { "PASS" } else { "FAIL" };
        let all = checks.iter().all(|(passed, _)| *passed);
        let text = || {
            let lines = checks.iter().map(|(passed, text)| format!("{}: {text}\n", word(*passed)));
            (lines.collect::<String>() + word(all) + "\n").into_bytes()
        };
        let json = || {
            let each =
                checks.iter().map(|(passed, text)| json!({ "passed": passed, "check": text }));
            json!({ "passed": all, "checks": each.collect::<Vec<_>>() })
        };
        self.print(text, json)
    }

    /// Prints what `quorate doctor` found.
    pub(crate) fn findings(&self, summary: &str, findings: &[Finding]) -> Result<()> {
        let text = || report(summary, findings).into_bytes();
        self.print(text, || json!({ "summary": summary, "findings": findings }))
    }

    pub(crate) fn defragmented(&self, answers: &Answers<Duration>) -> Result<()> {
        if self.dialect == Dialect::Etcdctl {
            for (endpoint, answer) in answers {
                let member = format!("etcd member[{}]", self.spelling(endpoint));
                match answer {
                    Ok(took) => {
                        self.done(&format!("Finished defragmenting {member}. took {took:?}"))?;
                    }
                    Err(error) => {
                        _ = writeln!(stderr(), "Failed to defragment {member}. ({})", error.text);
                    }
                }
            }
            return Ok(());
        }
        let line = |endpoint: &_, answer: &Result<_, EndpointError>| match answer {
            Ok(_) => format!("{endpoint}: defragmented"),
            Err(error) => format!("{endpoint}: failed: {}", error.text),
        };
        self.answers(None, answers, line, |_| json!({}))
    }

    /// Prints the health of each member, in etcdctl's words. All checks together took `elapsed`.
    pub(crate) fn health(&self, answers: &Answers<Duration>, elapsed: Duration) -> Result<()> {
        let line = |endpoint: &_, answer: &Result<Duration, EndpointError>| match answer {
            Ok(took) => {
                format!("{endpoint} is healthy: successfully committed proposal: took = {took:.3?}")
            }
            Err(error) => {
                format!("{endpoint} is unhealthy: failed to commit proposal: {}", error.text)
            }
        };
        let mut checks = Vec::new();
        for (endpoint, answer) in answers {
            let (endpoint, took) = (self.spelling(endpoint), *answer.as_ref().unwrap_or(&elapsed));
            let error = answer.as_ref().err().map(|error| error.text.clone()).unwrap_or_default();
            if !error.is_empty()
                && (self.dialect, self.format) == (Dialect::Etcdctl, OutputFormat::Text)
            {
                let _ = writeln!(
                    stderr(),
                    "{endpoint} is unhealthy: failed to commit proposal: {error}"
                );
            }
            checks.push(At { endpoint, answer: Health { took, error } });
        }
        let json = |took: &Duration| json!({ "took_ms": took.as_secs_f64() * 1000.0 });
        self.answers(Some(Reply::Health(&checks)), answers, line, json)
    }

    pub(crate) fn hashes(&self, answers: &Answers<wire::HashKvResponse>) -> Result<()> {
        const HEADS: [&str; 4] = ["ENDPOINT", "HASH", "REVISION", "COMPACT REVISION"];
        let text = || {
            let mut rows = vec![HEADS.map(str::to_owned)];
            rows.extend(answers.iter().map(|(endpoint, answer)| {
                let [hash, revision, compacted] = match answer {
                    Ok(hash) => [
                        hash.hash.to_string(),
                        hash.hash_revision.to_string(),
                        hash.compact_revision.to_string(),
                    ],
                    Err(error) => [error.text.clone(), "-".to_owned(), "-".to_owned()],
                };
                [endpoint.to_string(), hash, revision, compacted]
            }));
            table(&rows)
        };
        let json = |hash: &wire::HashKvResponse| {
            json!({
                "hash": hash.hash,
                "hash_revision": hash.hash_revision,
                "compact_revision": hash.compact_revision,
            })
        };
        self.show(Reply::Hashes(&self.answered(answers, "hash")), text, || {
            answers_json(answers, json)
        })
    }

    /// Prints a line for each member, or an object with the list.
    fn answers<T>(
        &self,
        reply: Option<Reply<'_>>,
        answers: &Answers<T>,
        line: impl Fn(&quorate_etcd_client::Endpoint, &Result<T, EndpointError>) -> String,
        json: impl Fn(&T) -> Value,
    ) -> Result<()> {
        let text = || {
            let lines = answers.iter().map(|(endpoint, answer)| line(endpoint, answer) + "\n");
            lines.collect::<String>().into_bytes()
        };
        self.write(reply, text, || answers_json(answers, json)).map(|_| ())
    }
}

fn answers_json<T>(answers: &Answers<T>, json: impl Fn(&T) -> Value) -> Value {
    let each = answers.iter().map(|(endpoint, answer)| {
        let mut object = match answer {
            Ok(answer) => json(answer),
            Err(error) => json!({ "error": error.text }),
        };
        object["endpoint"] = endpoint.as_str().into();
        object
    });
    json!({ "members": each.collect::<Vec<_>>() })
}
