//! The class of every setting of Consul: it is obeyed, it only tunes, or it is refused. A name that
//! is not in this table stops the start.
//!
//! A setting that limits access, chooses a target or changes answers never counts as tuning. The
//! settings of a feature do, if the switch that turns it on is refused. So do limits of
//! connections, and the places to which diagnostics go.
//!
//! `docs/reference/consul-settings.md` is made from this table, by the conformance test `consul::manual`.

use std::fmt::Write as _;

use quorate_consul_catalog::formats::json::is_same_name;

/// A block of settings. Each text is a list, separated by spaces. `*` stands for any name.
pub(super) struct Block {
    /// Where it can stand. The paths of its inner blocks continue the first path.
    pub(super) paths: &'static str,
    /// What such a setting contains, its reader checks.
    pub(super) obeyed: &'static str,
    pub(super) tunes: &'static str,
    pub(super) refused: &'static [Refusal],
}

pub(super) struct Refusal {
    names: &'static str,
    /// The values that ask for what the agent does anyway, besides empty ones.
    pub(super) except: &'static str,
    pub(super) judge: Judge,
    pub(super) remedy: &'static str,
}

/// What compares the value of a refused setting with its exceptions.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Judge {
    Table,
    /// They depend on other settings, so the table only describes them.
    Reader,
}

pub(super) enum Class {
    Obeyed,
    Tunes,
    Refused(&'static Refusal),
    /// Its settings have the classes.
    Block(&'static Block),
}

const NONE: Block = Block { paths: "", obeyed: "", tunes: "", refused: &[] };

const fn refuse(names: &'static str, except: &'static str, remedy: &'static str) -> Refusal {
    Refusal { names, except, judge: Judge::Table, remedy }
}

const fn depends(names: &'static str, except: &'static str, remedy: &'static str) -> Refusal {
    Refusal { names, except, judge: Judge::Reader, remedy }
}

pub(super) const ONE_DATACENTER: &str = "remove it, since a cluster is one datacenter";
pub(super) const ENABLE_ACLS: &str = "replace it with acl.enabled = true";
const ONLY_DEFAULT: &str = "remove it, since only the default namespace and partition exist";
const OWN_PAGE: &str = "remove it, since the built-in page is at /ui/";
const NO_RATES: &str = "remove it, and limit the rate of requests in a proxy";
const ONLY_RPC: &str = "move it to tls.internal_rpc";
const CURVES: Refusal = refuse("tls_ecdh_curves", "", "remove it, since the curves are fixed");
const AUTO_CERTIFICATE: Refusal = refuse("use_auto_cert", "false", "move it to tls.grpc");

/// The top level comes first.
pub(super) static BLOCKS: &[Block] = &[
    Block {
        paths: "",
        obeyed: "acl_agent_master_token acl_agent_token acl_default_policy acl_down_policy \
            acl_enable_key_list_policy acl_master_token acl_token advertise_addr advertise_addr_ipv4 \
            advertise_addr_ipv6 advertise_addr_wan advertise_addr_wan_ipv4 advertise_addr_wan_ipv6 \
            alt_domain auto_reload_config bind_addr bootstrap bootstrap_expect ca_file ca_path \
            cert_file check_deregister_interval_min client_addr data_dir datacenter \
            default_intention_policy default_query_time discovery_max_stale domain \
            enable_agent_tls_for_checks enable_local_script_checks enable_script_checks encrypt \
            encrypt_verify_incoming encrypt_verify_outgoing key_file leave_on_terminate log_file \
            log_json log_level log_rotate_bytes log_rotate_duration log_rotate_max_files \
            max_query_time node_id node_meta node_name pid_file reconnect_timeout recursors \
            retry_join serf_lan serf_lan_allowed_cidrs server server_rejoin_age_max session_ttl_min \
            skip_leave_on_interrupt start_join tagged_addresses tls_cipher_suites tls_min_version ui \
            verify_incoming verify_incoming_https verify_incoming_rpc verify_outgoing \
            verify_server_hostname",
        tunes: "acl_disabled_ttl acl_enforce_version_8 acl_replication_token acl_ttl \
            ae_interval build_date check_reap_interval \
            check_update_interval disable_anonymous_signature disable_coordinates \
            disable_host_node_id disable_keyring_file disable_kv_key_validation \
            disable_update_check enable_acl_replication enable_debug enable_syslog \
            enable_xds_load_balancing federation_state_anti_entropy_sync_interval \
            license_path license_poll_base_time license_poll_max_time license_update_base_time \
            license_update_max_time primary_gateways_interval protocol raft_prevote_disabled \
            raft_protocol raft_snapshot_interval raft_snapshot_threshold raft_trailing_logs \
            reconnect_timeout_wan rejoin_after_leave retry_interval retry_interval_wan retry_max \
            retry_max_wan revision segment_limit segment_name_limit serf_wan serf_wan_allowed_cidrs \
            server_name sync_coordinate_interval_min sync_coordinate_rate_target syslog_facility \
            tls_prefer_server_cipher_suites token_dirs translate_wan_addrs use_streaming_backend \
            version version_metadata version_prerelease",
        refused: &[
            depends("acl_datacenter", "the own datacenter", ENABLE_ACLS),
            depends("primary_datacenter", "the own datacenter", ONE_DATACENTER),
            refuse("primary_gateways retry_join_wan start_join_wan", "", ONE_DATACENTER),
            refuse("partition", "default", ONLY_DEFAULT),
            refuse("segment segments", "", "remove it, since all agents share one network"),
            refuse("non_voting_server read_replica", "false", "remove it, since all servers vote"),
            refuse(
                "check_output_max_size",
                "4096",
                "remove it, and lower output_max_size in the checks if 4096 bytes are too many",
            ),
            refuse(
                "discard_check_output",
                "false",
                "remove it, and set output_max_size = 1 in the checks",
            ),
            refuse(
                "disable_http_unprintable_char_filter",
                "false",
                "remove it, since paths must be printable",
            ),
            refuse("disable_remote_exec", "true", "remove it, and use consul event with a watch"),
            refuse(
                "enable_central_service_config",
                "true",
                "remove it, since proxies always get the defaults of configuration entries",
            ),
            refuse(
                "advertise_reconnect_timeout",
                "0s 0",
                "remove it, and set reconnect_timeout on the servers",
            ),
            refuse("locality", "", "remove it, and use node_meta or the locality of a service"),
            refuse("ui_content_path", "/ui/ /ui ui", OWN_PAGE),
            refuse("ui_dir", "", OWN_PAGE),
            refuse("cloud experiments feature_gates", "", "remove it"),
        ],
    },
    Block {
        paths: "acl",
        obeyed: "default_policy down_policy enable_key_list_policy enable_token_persistence enabled",
        tunes: "disabled_ttl enable_token_replication policy_ttl role_ttl token_ttl",
        refused: &[refuse(
            "msp_disable_bootstrap",
            "false",
            "remove it, and set acl.tokens.initial_management",
        )],
    },
    Block {
        paths: "acl.tokens",
        obeyed: "agent agent_master agent_recovery config_file_service_registration default dns \
            initial_management master",
        tunes: "replication",
        refused: &[refuse("managed_service_provider", "", "remove it, and create a token")],
    },
    Block { paths: "addresses", obeyed: "dns grpc grpc_tls http https", ..NONE },
    Block {
        paths: "audit",
        refused: &[refuse(
            "enabled rpc_enabled",
            "false",
            "remove it, and record requests in a proxy",
        )],
        ..NONE
    },
    Block {
        paths: "auto_config",
        tunes: "dns_sans intro_token intro_token_file ip_sans server_addresses",
        refused: &[refuse("enabled", "false", "remove it, and use auto_encrypt")],
        ..NONE
    },
    Block {
        paths: "auto_config.authorization",
        refused: &[refuse("enabled", "false", "remove it, and use auto_encrypt")],
        ..NONE
    },
    Block { paths: "auto_encrypt", obeyed: "allow_tls dns_san ip_san tls", ..NONE },
    Block {
        paths: "autopilot",
        obeyed: "cleanup_dead_servers max_trailing_logs min_quorum",
        tunes: "disable_upgrade_migration last_contact_threshold redundancy_zone_tag \
            server_stabilization_time upgrade_version_tag",
        ..NONE
    },
    Block {
        paths: "cache",
        tunes: "entry_fetch_max_burst entry_fetch_rate entry_fetch_rate_limit",
        ..NONE
    },
    Block {
        paths: "check checks service.check service.checks",
        obeyed: "alias_node alias_service args body check_id deregister_critical_service_after \
            disable_redirects docker_container_id failures_before_critical failures_before_warning \
            grpc grpc_use_tls h2ping h2ping_use_tls header http id interval method name notes \
            output_max_size script_args service_id status success_before_passing tcp tcp_use_tls \
            timeout tls_server_name tls_skip_verify token ttl udp",
        tunes: "shell",
        refused: &[
            refuse("namespace partition", "default", ONLY_DEFAULT),
            refuse("os_service script", "", "replace it with args"),
        ],
    },
    Block { paths: "config_entries", obeyed: "bootstrap", ..NONE },
    Block {
        paths: "connect",
        obeyed: "ca_provider enabled",
        tunes: "test_ca_leaf_root_change_spread virtual_ip_cidr_v4 virtual_ip_cidr_v6",
        refused: &[refuse("enable_mesh_gateway_wan_federation", "false", ONE_DATACENTER)],
    },
    Block {
        paths: "connect.ca_config",
        obeyed: "cluster_id leaf_cert_ttl private_key private_key_bits \
            private_key_type root_cert root_cert_ttl test_state",
        tunes: "csr_max_concurrent csr_max_per_second intermediate_cert_ttl rotation_period \
            skip_validate",
        refused: &[depends("*", "any, while connect.enabled is false", "remove it")],
    },
    Block {
        paths: "dns_config",
        obeyed: "a_record_limit allow_stale enable_truncate max_stale node_ttl only_passing \
            recursor_strategy recursor_timeout service_ttl udp_answer_limit",
        tunes: "cache_max_age disable_compression enable_additional_node_meta_txt use_cache",
        refused: &[refuse("prefer_namespace", "false", ONLY_DEFAULT)],
    },
    Block { paths: "dns_config.soa", obeyed: "expire min_ttl refresh retry", ..NONE },
    Block {
        paths: "gossip_lan gossip_wan",
        tunes: "gossip_interval gossip_nodes probe_interval probe_timeout retransmit_mult \
            suspicion_mult",
        ..NONE
    },
    Block {
        paths: "http_config",
        obeyed: "allow_write_http_from block_endpoints response_headers use_cache",
        tunes: "idle_timeout max_header_bytes read_header_timeout read_timeout write_timeout",
        ..NONE
    },
    Block {
        paths: "limits",
        obeyed: "http_max_conns_per_client kv_max_value_size txn_max_req_len",
        tunes: "grpc_max_conns_per_client https_handshake_timeout rpc_client_timeout \
            rpc_handshake_timeout rpc_max_burst rpc_max_conns_per_client rpc_max_header_bytes",
        refused: &[
            refuse(
                "http_max_request_body_size",
                "524288",
                "remove it, and use kv_max_value_size and txn_max_req_len",
            ),
            refuse("rpc_rate", "-1", NO_RATES),
        ],
    },
    Block {
        paths: "limits.request_limits",
        tunes: "read_rate write_rate",
        refused: &[refuse("mode", "disabled permissive", NO_RATES)],
        ..NONE
    },
    Block { paths: "peering", tunes: "enabled test_allow_peer_registrations", ..NONE },
    Block {
        paths: "performance",
        tunes: "enable_xds_load_balancing grpc_keepalive_interval grpc_keepalive_timeout \
            leave_drain_time raft_multiplier rpc_hold_timeout",
        ..NONE
    },
    Block {
        paths: "ports",
        obeyed: "dns expose_max_port expose_min_port grpc grpc_tls http https serf_lan server \
            sidecar_max_port sidecar_min_port",
        tunes: "proxy_max_port proxy_min_port serf_wan",
        ..NONE
    },
    Block { paths: "raft_boltdb raft_logstore.boltdb", tunes: "no_freelist_sync", ..NONE },
    Block { paths: "raft_logstore", tunes: "backend disable_log_cache", ..NONE },
    Block { paths: "raft_logstore.verification", tunes: "enabled interval", ..NONE },
    Block { paths: "raft_logstore.wal", tunes: "segment_size_mb", ..NONE },
    Block { paths: "reporting", tunes: "snapshot_retention_time", ..NONE },
    Block { paths: "reporting.license", tunes: "enabled", ..NONE },
    Block { paths: "rpc", tunes: "enable_streaming", ..NONE },
    Block {
        paths: "service services service.connect.sidecar_service",
        obeyed: "address enable_tag_override id kind meta name port socket_path tags token",
        refused: &[
            refuse("namespace partition", "default", ONLY_DEFAULT),
            refuse("ai", "", "remove it"),
        ],
        ..NONE
    },
    Block { paths: "service.connect", obeyed: "native", ..NONE },
    Block { paths: "service.locality", obeyed: "region zone", ..NONE },
    Block { paths: "service.ports", obeyed: "default name port", ..NONE },
    Block {
        paths: "service.proxy",
        obeyed: "access_logs config destination_service_id destination_service_name \
            envoy_extensions expose local_service_address local_service_port local_service_ports \
            local_service_socket_path mesh_gateway mode mutual_tls_mode transparent_proxy",
        ..NONE
    },
    Block {
        paths: "service.proxy.upstreams",
        obeyed: "config datacenter destination_name destination_namespace destination_partition \
            destination_peer destination_port destination_type local_bind_address local_bind_port \
            local_bind_socket_mode local_bind_socket_path mesh_gateway",
        ..NONE
    },
    Block { paths: "service.tagged_addresses", ..NONE },
    Block { paths: "service.tagged_addresses.*", obeyed: "address port", ..NONE },
    Block { paths: "service.weights", obeyed: "passing warning", ..NONE },
    Block {
        paths: "telemetry",
        tunes: "circonus_api_app circonus_api_token circonus_api_url circonus_broker_id \
            circonus_broker_select_tag circonus_check_display_name \
            circonus_check_force_metric_activation circonus_check_id circonus_check_instance_id \
            circonus_check_search_tag circonus_check_tags circonus_submission_interval \
            circonus_submission_url disable_compat_1.9 disable_hostname \
            disable_per_tenancy_usage_metrics dogstatsd_addr dogstatsd_tags enable_host_metrics \
            prometheus_retention_time retry_failed_connection statsd_address statsite_address",
        refused: &[
            refuse("filter_default", "true", "remove it, and filter in your collector"),
            refuse("prefix_filter", "", "remove it, and filter in your collector"),
            refuse("metrics_prefix", "consul", "remove it, and rename metrics in your collector"),
        ],
        ..NONE
    },
    Block {
        paths: "telemetry.certificate",
        tunes: "cache_duration critical_threshold_days enabled exclude_auto_renewable \
            info_threshold_days warning_threshold_days",
        ..NONE
    },
    Block { paths: "tls", ..NONE },
    Block {
        paths: "tls.defaults tls.internal_rpc",
        obeyed: "ca_file ca_path cert_file key_file tls_cipher_suites tls_min_version \
            verify_incoming verify_outgoing verify_server_hostname",
        refused: &[CURVES, AUTO_CERTIFICATE],
        ..NONE
    },
    Block {
        paths: "tls.grpc",
        obeyed: "ca_file ca_path cert_file key_file tls_cipher_suites tls_min_version \
            use_auto_cert verify_incoming",
        refused: &[CURVES, refuse("verify_outgoing verify_server_hostname", "false", ONLY_RPC)],
        ..NONE
    },
    Block {
        paths: "tls.https",
        obeyed: "ca_file ca_path cert_file key_file tls_cipher_suites tls_min_version \
            verify_incoming",
        // Checks verify certificates anyway.
        tunes: "verify_outgoing",
        refused: &[CURVES, AUTO_CERTIFICATE, refuse("verify_server_hostname", "false", ONLY_RPC)],
    },
    Block {
        paths: "ui_config",
        obeyed: "enabled",
        tunes: "metrics_provider metrics_provider_files metrics_provider_options_json",
        refused: &[refuse("content_path", "/ui/ /ui ui", OWN_PAGE), refuse("dir", "", OWN_PAGE)],
    },
    Block { paths: "unix_sockets", obeyed: "group mode user", ..NONE },
    Block {
        paths: "watches",
        obeyed: "args datacenter filter handler handler_type key name passingonly prefix service \
            stale state tag token type",
        ..NONE
    },
    Block {
        paths: "watches.http_handler_config",
        obeyed: "header method path timeout tls_skip_verify",
        ..NONE
    },
    Block { paths: "xds", tunes: "update_max_per_second", ..NONE },
    Block {
        paths: "audit.sink auto_config.authorization.static consul snapshot_agent \
            ui_config.dashboard_url_templates ui_config.metrics_proxy",
        tunes: "*",
        ..NONE
    },
];

fn contains(names: &str, name: &str) -> bool {
    names.split_whitespace().any(|known| known == "*" || is_same_name(known, name))
}

impl Block {
    /// The first of its paths. That of the top level is empty.
    pub(super) fn path(&self) -> &'static str {
        self.paths.split_whitespace().next().unwrap_or_default()
    }

    /// The blocks directly inside it, with their names.
    pub(super) fn inner(&self) -> impl Iterator<Item = (&'static str, &'static Self)> {
        let own = self.path();
        BLOCKS.iter().flat_map(move |block| {
            block.paths.split_whitespace().filter_map(move |path| {
                let (parent, name) = path.rsplit_once('.').unwrap_or(("", path));
                (parent == own).then_some((name, block))
            })
        })
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &'static str> {
        let refused = self.refused.iter().map(|refusal| refusal.names);
        let lists = [self.obeyed, self.tunes].into_iter().chain(refused);
        lists.flat_map(str::split_whitespace).chain(self.inner().map(|(name, _)| name))
    }

    /// `None` for a name that Consul does not have in this block.
    pub(super) fn class_of(&self, name: &str) -> Option<Class> {
        if contains(self.obeyed, name) {
            Some(Class::Obeyed)
        } else if contains(self.tunes, name) {
            Some(Class::Tunes)
        } else if let Some(refusal) = self.refused.iter().find(|it| contains(it.names, name)) {
            Some(Class::Refused(refusal))
        } else {
            let inner = self.inner().find(|(known, _)| contains(known, name));
            inner.map(|(_, block)| Class::Block(block))
        }
    }
}

/// Whether an option of the mesh's authority only tunes.
pub(super) fn tunes_authority(name: &str) -> bool {
    BLOCKS.iter().any(|block| block.paths == "connect.ca_config" && contains(block.tunes, name))
}

fn list(prefix: &str, names: &str) -> String {
    Vec::from_iter(names.split_whitespace().map(|name| format!("`{prefix}{name}`"))).join(", ")
}

/// The tables of the manual's page on these settings, in Markdown.
pub fn tables_of_classes() -> String {
    let mut text = String::from(
        "## Obeyed, or without effect\n\n| block | obeyed | without effect |\n|---|---|---|\n",
    );
    for Block { paths, obeyed, tunes, .. } in BLOCKS {
        let title = if paths.is_empty() { "top level".to_owned() } else { list("", paths) };
        if !obeyed.is_empty() || !tunes.is_empty() {
            _ = writeln!(text, "| {title} | {} | {} |", list("", obeyed), list("", tunes));
        }
    }
    text += "\n## Refused\n\n| setting | accepted values, besides empty ones | remedy |\n";
    text += "|---|---|---|\n";
    for block in BLOCKS {
        let prefix = format!("{}.", block.path());
        for &Refusal { names, except, judge, remedy } in block.refused {
            let except = match judge {
                Judge::Table => list("", except),
                Judge::Reader => except.to_owned(),
            };
            let names = list(prefix.trim_start_matches('.'), names);
            _ = writeln!(text, "| {names} | {except} | {remedy} |");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use quorate_consul_catalog::formats::json::decode;
    use serde_json::{Value, json};

    use super::*;
    use crate::settings::{AuthorityOptions, Settings, sources};

    #[test]
    fn each_name_has_one_class_and_each_block_has_a_parent() {
        let reached = Vec::from_iter(BLOCKS.iter().flat_map(Block::inner));
        assert_eq!(reached.len(), BLOCKS.iter().flat_map(|it| it.paths.split_whitespace()).count());
        for block in BLOCKS {
            let mut seen = BTreeSet::new();
            assert!(block.names().all(|name| seen.insert(name)), "{}", block.paths);
        }
    }

    /// Whether the type that decodes a block has a field of this name.
    fn has_field(block: &Block, name: &str) -> bool {
        let given = json!({ name: "x" });
        let unread = if block.path() == "connect.ca_config" {
            decode::<AuthorityOptions>(given).map(|(_, unread)| unread)
        } else {
            let parents = block.path().rsplit('.').filter(|parent| !parent.is_empty());
            let given = parents.fold(given, |inner, it| json!({ it: inner }));
            let Value::Object(given) = given else { unreachable!("it was made as a block") };
            decode::<Settings>(sources::shaped(given)).map(|(_, unread)| unread)
        };
        // A wrong type shows that the name was read.
        unread.unwrap_or_default().is_empty()
    }

    #[test]
    fn each_obeyed_name_has_a_field() {
        // These are passed on whole, to the catalog and the mesh.
        const UNTYPED: [&str; 4] =
            ["config_entries", "service.connect", "service.locality", "service.proxy"];
        let is_typed = |block: &&Block| !UNTYPED.iter().any(|it| block.path().starts_with(it));
        for block in BLOCKS.iter().filter(is_typed) {
            for name in block.obeyed.split_whitespace() {
                assert!(!has_field(block, "made_up"), "{} takes any name", block.path());
                assert!(has_field(block, name), "{}.{name}", block.path());
            }
        }
    }
}
