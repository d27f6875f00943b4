use std::collections::BTreeMap;

use super::facts::StatusFacts;
use super::page::Page;
use super::*;

fn built(version: &str, commit: &str) -> Page {
    Page::parse(&format!("quorate_build_info{{version=\"{version}\",commit=\"{commit}\"}} 1"))
}

fn member(id: u64) -> MemberFacts {
    let (version, errors) = ("3.7.1".to_owned(), Vec::new());
    MemberFacts {
        id,
        name: format!("m{id}"),
        is_learner: false,
        urls: vec![format!("http://m{id}:2379")],
        status: Ok(StatusFacts { version, leader: 1, applied: 100_000, errors }),
        page: Some(Page { clock_offset_seconds: Some(0), ..built(quorate_version::VERSION, "aa") }),
    }
}

fn cluster(count: u64) -> ClusterFacts {
    ClusterFacts::new((1..=count).map(member).collect(), 1000)
}

/// The problems that are found after a change of a healthy cluster of three.
fn problems(change: impl FnOnce(&mut ClusterFacts)) -> Vec<String> {
    let mut cluster = cluster(3);
    change(&mut cluster);
    examine(&cluster).iter().map(|finding| finding.problem.clone()).collect()
}

fn page(cluster: &mut ClusterFacts) -> &mut Page {
    cluster.members[1].page.as_mut().expect("it is set")
}

fn status(cluster: &mut ClusterFacts) -> &mut StatusFacts {
    cluster.members[1].status.as_mut().expect("it is set")
}

#[test]
fn a_healthy_cluster_has_no_findings() {
    assert_eq!(problems(|_| {}), [""; 0]);
    assert_eq!(examine(&cluster(1)), []);
}

#[test]
fn a_member_that_answers_can_still_be_cut_off() {
    let found = problems(|cluster| status(cluster).leader = 0);
    assert_eq!(found, ["m2 knows no leader, although the cluster has one"]);
}

#[test]
fn a_lost_quorum_comes_before_its_causes() {
    let found = problems(|cluster| {
        cluster.members[0].status = Err("connection refused".to_owned());
        cluster.members[2].status = Err("connection refused".to_owned());
    });
    assert!(found[0].starts_with("no quorum: only 1 of 3 voters answer"), "{found:?}");
    assert_eq!(found[1], "m1 does not answer: connection refused");
    assert_eq!(found.len(), 3);
}

#[test]
fn one_failed_member_leaves_a_quorum() {
    let found = problems(|cluster| cluster.members[2].status = Err("timed out".to_owned()));
    assert_eq!(found, ["m3 does not answer: timed out"]);
}

#[test]
fn an_added_member_that_never_started_counts_as_a_voter() {
    let found = problems(|cluster| {
        let mut added = member(4);
        (added.name, added.urls, added.status) = (String::new(), vec![], Err(String::new()));
        cluster.members.push(added);
    });
    assert_eq!(
        found,
        ["member 4 was added, but has never started", "4 voters survive no more failures than 3"]
    );
}

#[test]
fn an_alarm_that_all_members_report_is_one_finding() {
    let found = problems(|cluster| {
        for member in &mut cluster.members {
            let status = member.status.as_mut().expect("it is set");
            status.errors = vec!["alarm:NOSPACE".to_owned()];
        }
    });
    assert_eq!(found, ["3 members report: alarm:NOSPACE"]);
}

#[test]
fn each_sign_of_trouble_is_found() {
    let check = |change: &dyn Fn(&mut ClusterFacts), expected: &str| {
        let found = problems(|cluster| change(cluster));
        assert_eq!(found.len(), 1, "{found:?}");
        assert!(found[0].contains(expected), "{found:?}");
    };
    check(&|cluster| status(cluster).errors.push("alarm:NOSPACE".to_owned()), "alarm:NOSPACE");
    check(&|cluster| status(cluster).version = "3.6.0".to_owned(), "3.6.0, 3.7.1");
    check(&|cluster| status(cluster).applied = 100, "entries behind");
    check(&|cluster| page(cluster).clock_offset_seconds = Some(-9), "differ by 9 seconds");
    check(&|cluster| page(cluster).certificate_expires = Some(1000 + 3 * 86_400), "in 3 days");
    let full = [("process_open_fds", 900.0), ("process_max_fds", 1000.0)];
    let full: BTreeMap<_, _> = full.map(|(name, value)| (name.to_owned(), value)).into();
    check(&|cluster| page(cluster).values.extend(full.clone()), "900 of 1000");
    let writes = [(0.016, 150.0), (0.032, 180.0), (0.064, 200.0)];
    let up_to = writes.map(|(seconds, writes)| (OrderedSeconds::new(seconds), writes)).into();
    let writes = Histogram { count: 200.0, up_to };
    check(&|cluster| page(cluster).log_writes = writes.clone(), "10% of the log writes of m2");
}

/// The problems if m2 also has these metrics.
fn with_metrics(text: &str) -> Vec<String> {
    problems(|cluster| page(cluster).values.extend(Page::parse(text).values))
}

#[test]
fn a_disk_is_nearly_full_if_little_is_free_in_part_and_in_bytes() {
    let disks = |data: (u64, u64), log: (u64, u64)| {
        let lines = [("data", data), ("log", log)].map(|(name, (free, total))| {
            format!(
                "quorate_disk_free_bytes{{directory=\"{name}\"}} {free}e9\n\
                 quorate_disk_total_bytes{{directory=\"{name}\"}} {total}e9\n"
            )
        });
        with_metrics(&lines.concat())
    };
    assert_eq!(disks((50, 4000), (2, 10)), [""; 0]);
    let full = |name| [format!("the {name} disk of m2 is nearly full: 1.0 GB of 20 GB are free")];
    assert_eq!(disks((50, 100), (1, 20)), full("log"));
    assert_eq!(disks((1, 20), (1, 20)), full("data"));
}

#[test]
fn a_rejection_by_envoy_is_reported() {
    assert_eq!(with_metrics("quorate_mesh_rejecting_proxies 0"), [""; 0]);
    assert_eq!(
        with_metrics("quorate_mesh_rejecting_proxies 2"),
        ["Envoy rejects a part of its configuration in 2 of the mesh's proxies"]
    );
}

#[test]
fn only_an_enforced_quota_is_reported() {
    let sizes = "quorate_quota_used_bytes 900\netcd_server_quota_backend_bytes 1000";
    let found = |warns| with_metrics(&format!("{sizes}\nquorate_quota_nearly_full {warns}"));
    assert_eq!(found(0), [""; 0]);
    assert_eq!(found(1), ["m2 has 900 B of data, and --quota-backend-bytes is 1.0 kB"]);
}

/// All programs report the same version of etcd.
#[test]
fn old_and_mixed_programs_are_found() {
    let found = problems(|cluster| *page(cluster) = built(quorate_version::VERSION, "bb"));
    assert!(found[0].contains("(commit aa) on m1, m3; "), "{found:?}");
    let all = |page: Page| {
        problems(|cluster| {
            cluster.members.iter_mut().for_each(|member| member.page = Some(page.clone()));
        })
    };
    assert!(all(built("0.0.9", "aa"))[0].contains("an older program"));
    assert!(all(Page::default())[0].contains("an early release"));
    assert_eq!(all(built("99.0.0", "aa")), [""; 0]);
}

#[test]
fn a_rolling_upgrade_is_advised_only_from_0_5_0() {
    for (version, advice) in [("0.4.0", "go through each release"), ("0.5.0", "upgrade one member")]
    {
        let mut cluster = cluster(3);
        *page(&mut cluster) = built(version, "bb");
        let remedy = &examine(&cluster)[0].remedy;
        assert!(remedy.starts_with(advice), "{version}: {remedy}");
    }
}

#[test]
fn a_damaged_member_makes_the_doctor_list_what_each_holds() {
    let found = problems(|cluster| {
        let log = "quorate_log_first_index 7\nquorate_log_last_index 9\nquorate_log_last_term 2";
        let damaged = Page::parse(&format!("{log}\nquorate_damaged 1"));
        page(cluster).values.extend(damaged.values);
        cluster.members[2].status = Err("timed out".to_owned());
    });
    let holdings = "m1 has applied entry 100000; m2 has applied entry 100000, and its log has \
                    entries 7 to 9, the last of term 2, with damage; m3 is unknown";
    assert!(found[1].ends_with(holdings), "{found:?}");
}

/// The first finding about a cluster without a leader. Each letter is a member: `i` is intact, `e`
/// lost its data, and `s` is silent. Later members have longer logs, but m1 has the latest term.
fn without_leader(members: &str) -> Finding {
    let mut cluster = cluster(members.len() as u64);
    for (member, state) in cluster.members.iter_mut().zip(members.chars()) {
        let (id, term) = (member.id, if member.id == 1 { 3 } else { 2 });
        let metrics = format!(
            "quorate_log_first_index 1\nquorate_log_last_index {id}\nquorate_log_last_term {term}\n\
             quorate_directory_info{{flag=\"data-dir\",path=\"/data/m{id}\"}} 1"
        );
        member.page = (state != 's').then(|| Page::parse(&metrics));
        let status = member.status.as_mut().expect("it is set");
        status.leader = 0;
        status.errors.extend((state == 'e').then(|| QUARANTINED.to_owned()));
        if state == 's' {
            member.status = Err("timed out".to_owned());
        }
    }
    examine(&cluster).remove(0)
}

#[test]
fn every_lost_quorum_names_the_next_command() {
    let on = |id| format!("On m{id}, run `quorate recover --data-dir /data/m{id}`");
    for (members, problem, remedy) in [
        ("eie", "2 of 3 voters lost their data (m1 and m3)", &*on(2)),
        ("eeiie", "3 of 5 voters lost their data (m1, m2 and m5)", &on(4)),
        ("ieeie", "3 of 5 voters lost their data", &on(1)),
        ("ie", "1 of 2 voters lost their data", &on(1)),
        ("ees", "2 of 3 voters lost their data", "`quorate recover --data-dir DIR` on m3:"),
        ("eeeis", "3 of 5 voters lost their data", "--data-dir DIR` on m4 and m5:"),
        ("eee", "3 of 3 voters lost their data", "/data/m1 --last-survivor`"),
        ("sis", "only 1 of 3 voters answer", "start m1 and m3 (`systemctl start quorate`)"),
        ("sis", "only 1 of 3 voters answer", &on(2)),
        ("ies", "only 1 of 3 voters can vote, because m2", "start m3 (`systemctl"),
        ("iie", "the cluster has no leader", "`journalctl -u quorate -n 20`"),
    ] {
        let found = without_leader(members);
        assert!(found.problem.contains(problem) && found.remedy.contains(remedy), "{found}");
    }
    assert!(!without_leader("ess").remedy.contains("quorate recover"), "m1 may lack writes");
    assert!(without_leader("").remedy.contains("`quorate doctor --endpoints URL`"));
}

#[test]
fn the_command_to_recover_has_both_directories_in_the_words_of_a_shell() {
    let mut cluster = cluster(3);
    let paths = "quorate_directory_info{flag=\"data-dir\",path=\"/it's here\"} 1\n\
                 quorate_directory_info{flag=\"wal-dir\",path=\"/log\"} 1";
    *page(&mut cluster) = Page::parse(paths);
    cluster.members[0].status = Err("timed out".to_owned());
    cluster.members[2].status = Err("timed out".to_owned());
    let remedy = &examine(&cluster)[0].remedy;
    assert!(remedy.contains(r"--data-dir '/it'\''s here' --wal-dir /log`"), "{remedy}");
}

#[test]
fn the_newest_backup_that_any_member_sees_counts() {
    let found = |members: [(u64, u64, u8); 3]| {
        problems(|cluster| {
            for (member, (interval, age, failing)) in cluster.members.iter_mut().zip(members) {
                member.page = Some(Page::parse(&format!(
                    "quorate_build_info{{version=\"{}\",commit=\"aa\"}} 1\n\
                     quorate_backup_interval_seconds {interval}\nquorate_backup_age_seconds {age}\n\
                     quorate_backup_failing {failing}\n",
                    quorate_version::VERSION
                )));
            }
        })
    };
    assert_eq!(found([(0, 0, 0); 3]), [""; 0]);
    assert_eq!(found([(3600, 90_000, 0), (3600, 7200, 0), (3600, 90_000, 0)]), [""; 0]);
    assert_eq!(
        found([(3600, 11_000, 1), (3600, 90_000, 0), (0, 0, 0)]),
        [
            "no backup was made for 3 hours, and one is due every 60 minutes",
            "m1 cannot use the target of its backups",
            "m3 has no --backup-to, so no backups are made while it leads",
        ]
    );
}

#[test]
fn a_split_that_holds_backups_is_a_warning() {
    let found = problems(|cluster| {
        for (member, is_held) in cluster.members.iter_mut().zip([0, 1, 0]) {
            member.page = Some(Page::parse(&format!(
                "quorate_build_info{{version=\"{}\",commit=\"aa\"}} 1\n\
                 quorate_backup_interval_seconds 60\nquorate_backup_held_by_split {is_held}\n",
                quorate_version::VERSION
            )));
        }
    });
    assert_eq!(found, ["expired backups stay, because another cluster has left their series"]);
}

#[test]
fn a_founder_without_urls_may_run_with_data_from_before_a_restore() {
    let found = problems(|cluster| {
        (cluster.members[2].urls, cluster.members[2].status) = (Vec::new(), Err(String::new()));
    });
    assert_eq!(found, ["m3 has never started with the data of this cluster"]);
}

#[test]
fn a_founder_with_other_data_may_have_the_only_copy() {
    let mut cluster = cluster(3);
    (cluster.members[2].urls, cluster.members[2].status) = (Vec::new(), Err(String::new()));
    let remedy = &examine(&cluster)[0].remedy;
    let warning = remedy.find("two-clusters.md").expect("the remedy names the runbook");
    assert!(remedy.find("move its data directory").is_some_and(|step| warning < step), "{remedy}");
}

#[test]
fn an_alarm_names_its_member() {
    let found = problems(|cluster| status(cluster).errors.push("memberID:3 alarm:CORRUPT".into()));
    assert_eq!(found, ["m2 reports: memberID:3 alarm:CORRUPT, on m3"]);
}

#[test]
fn lost_writes_are_reported() {
    let alarm = "memberID:2 alarm:LOST_WRITES";
    let found = problems(|cluster| status(cluster).errors.push(alarm.into()));
    assert_eq!(found, [format!("m2 reports: {alarm}, on m2")]);
}
