//! Where the rows of each table come from, and which columns find them quickly.
//!
//! Most tables have some rows for each relation. An index then leads from a value to the few
//! relations that can have such rows, through the maps of the catalog.

use quorate_sql_schema::{Domain, Relation, Routine, Row, Table, VirtualScan};
use quorate_sql_types::{Oid, Result, SqlError, Value};

use crate::pg::{
    aggregates, cluster, collations, columns, comments, constraints, dependencies, partitions,
    publications, relations, roles, server, types,
};
use crate::{Objects, Sink, Viewer, fixed, standard};

type DomainRows = fn(Viewer<'_>, &Domain, &mut Sink<'_>) -> Result<()>;

/// The function that computes the rows of a table, by how often a scan calls it.
enum RowSource {
    Relations(fn(Viewer<'_>, &Relation, &mut Sink<'_>) -> Result<()>),
    /// For each stored table.
    Tables(fn(Viewer<'_>, &Table, &mut Sink<'_>) -> Result<()>),
    /// For each routine that a user has created.
    Routines(fn(Viewer<'_>, &Routine, &mut Sink<'_>) -> Result<()>),
    /// For each domain.
    Domains(DomainRows),
    /// For each stored table, and each domain.
    Constraints(fn(Viewer<'_>, &Table, &mut Sink<'_>) -> Result<()>, DomainRows),
    /// All at once. The function uses the indexes itself.
    Whole(fn(Viewer<'_>, &mut Sink<'_>)),
    /// Like `Whole`, for rows that depend on neither the user nor the search path.
    Database(fn(Objects<'_>, &mut Sink<'_>)),
}

/// What the value of an indexed column is.
#[derive(Clone, Copy)]
pub(crate) enum Key {
    /// The OID of the relation, or of one of its constraints.
    Oid,
    /// The name of the relation, or of one of its constraints.
    Name,
    /// The OID of the relation, or of an object that it needs.
    Needed,
}

/// Quorate lacks the objects that these list, or does not describe its built-in ones.
const EMPTY: &str = "pg_conversion pg_event_trigger \
    pg_foreign_data_wrapper pg_foreign_server pg_foreign_table pg_parameter_acl \
    pg_prepared_xacts \
    pg_replication_origin pg_replication_origin_status pg_rules pg_seclabel \
    pg_seclabels pg_shseclabel pg_stat_subscription pg_stat_user_functions \
    pg_stat_wal_receiver pg_statistic pg_statistic_ext_data pg_stats_ext \
    pg_subscription pg_subscription_rel pg_transform \
    pg_user_mapping pg_user_mappings \
    column_options foreign_data_wrappers foreign_servers foreign_tables user_mappings";

fn source(table: &str) -> Option<RowSource> {
    use RowSource::{Constraints, Database, Relations, Tables, Whole};
    Some(match table {
        "pg_class" => Relations(relations::class),
        "pg_tables" | "pg_views" | "pg_matviews" | "pg_indexes" => Relations(relations::summary),
        "pg_sequence" | "pg_sequences" => Relations(relations::sequence),
        "pg_rewrite" => Relations(relations::rule),
        "pg_attribute" => Relations(columns::attributes),
        "pg_attrdef" => Relations(columns::defaults),
        "pg_inherits" => Relations(partitions::inherits),
        "pg_partitioned_table" => Tables(partitions::keys),
        "pg_index" => Tables(constraints::indexes),
        "pg_constraint" => Constraints(constraints::constraints, constraints::of_domain),
        "pg_depend" => Database(dependencies::all),
        "pg_shdepend" => Database(dependencies::on_roles),
        "pg_description" | "pg_shdescription" => Database(comments::descriptions),
        "pg_policy" => Tables(crate::pg::policies::policies),
        "pg_policies" => Tables(crate::pg::policies::summary),
        "pg_publication" => Database(publications::publications),
        "pg_publication_namespace" => Database(publications::schemas),
        "pg_publication_rel" => Tables(publications::entries),
        "pg_publication_tables" => Tables(publications::tables),
        "pg_type" => Whole(types::types),
        "pg_aggregate" => Database(aggregates::aggregates),
        "pg_cast" => Database(crate::pg::casts::casts),
        "pg_statistic_ext" => Database(crate::pg::tuning::statistics_objects),
        "pg_enum" => Database(types::labels),
        "pg_range" => Database(types::ranges),
        "pg_proc" => Database(crate::pg::routines::functions),
        "pg_collation" => Database(collations::collations),
        "pg_ts_config" => Database(crate::pg::search::configurations),
        "pg_ts_config_map" => Database(crate::pg::search::mappings),
        "pg_ts_dict" => Database(crate::pg::search::dictionaries),
        "pg_ts_parser" => Database(crate::pg::search::parsers),
        "pg_ts_template" => Database(crate::pg::search::templates),
        "collations" | "collation_character_set_applicability" => {
            Database(collations::standard_collations)
        }
        "pg_database" => Database(cluster::databases),
        "pg_namespace" => Database(cluster::schemas),
        "pg_extension" => Database(cluster::extensions),
        "pg_available_extensions" | "pg_available_extension_versions" => {
            Database(cluster::available_extensions)
        }
        "pg_db_role_setting" => Database(cluster::session_defaults),
        "pg_authid" | "pg_roles" => Database(roles::roles),
        "pg_shadow" | "pg_user" => Database(roles::users),
        "pg_group" => Database(roles::groups),
        "pg_auth_members" => Database(roles::memberships),
        "pg_default_acl" => Database(roles::default_privileges),
        "pg_init_privs" => Database(roles::initial_privileges),
        "pg_amop" | "pg_amproc" | "pg_language" | "pg_tablespace" => {
            Database(|_, out| fixed::emit_rows(out))
        }
        "pg_operator" => Database(crate::pg::operators::operators),
        "pg_am" => Database(crate::pg::operator_classes::methods),
        "pg_opclass" => Database(crate::pg::operator_classes::classes),
        "pg_opfamily" => Database(crate::pg::operator_classes::families),
        "pg_trigger" => Relations(crate::pg::triggers::triggers),
        _ => return server_source(table).or_else(|| standard_source(table)),
    })
}

/// These list PostgreSQL's files, memory, processes and foreign data, or its stored catalog.
const ABSENT: &str = "pg_aios pg_backend_memory_contexts pg_config \
    pg_ident_file_mappings pg_shmem_allocations pg_shmem_allocations_numa pg_stat_io \
    pg_stat_progress_basebackup pg_stat_progress_cluster pg_stat_progress_vacuum \
    pg_stat_slru pg_stat_subscription_stats pg_stat_sys_indexes pg_stat_sys_tables \
    pg_stat_xact_sys_tables pg_stat_xact_user_functions pg_statio_sys_indexes \
    pg_statio_sys_sequences pg_statio_sys_tables pg_stats_ext_exprs \
    foreign_data_wrapper_options foreign_server_options foreign_table_options transforms \
    user_mapping_options";

fn server_source(table: &str) -> Option<RowSource> {
    use RowSource::{Database, Relations, Whole};
    Some(match table {
        "pg_stat_archiver"
        | "pg_stat_bgwriter"
        | "pg_stat_checkpointer"
        | "pg_stat_recovery_prefetch" => Database(server::absent_process),
        // Raft's log has other units, so the figures are NULL.
        "pg_stat_wal" => Database(|_, out| out.end_row()),
        "pg_stat_database_conflicts" => Database(server::recovery_conflicts),
        "pg_timezone_abbrevs" => Whole(server::zone_abbreviations),
        "pg_timezone_names" => Whole(server::time_zones),
        "pg_wait_events" => Database(server::wait_events),
        _ if ABSENT.split(' ').any(|absent| absent == table) => Database(|_, _| {}),
        _ if table.starts_with("pg_statio_") => Relations(server::blocks),
        _ => return None,
    })
}

fn standard_source(table: &str) -> Option<RowSource> {
    use RowSource::{Constraints, Database, Domains, Relations, Routines, Tables, Whole};
    Some(match table {
        "routines" => Routines(standard::routines::routine),
        "parameters" => Routines(standard::routines::parameters),
        "routine_privileges" | "role_routine_grants" => Routines(standard::routine_privileges),
        "routine_table_usage" | "routine_sequence_usage" | "routine_column_usage" => {
            Routines(standard::routines::used_relations)
        }
        "routine_routine_usage" => Routines(standard::routines::used_routines),
        "view_routine_usage" => Relations(standard::routines::of_view),
        "check_constraint_routine_usage" => {
            Constraints(standard::routines::of_table, standard::routines::of_domain)
        }
        "triggers" => Relations(standard::triggers::triggers),
        "triggered_update_columns" => Relations(standard::triggers::update_columns),
        "schemata" => Whole(standard::schemata),
        "character_sets" | "information_schema_catalog_name" => Database(standard::database),
        "enabled_roles" => Whole(standard::enabled_roles),
        "applicable_roles" | "administrable_role_authorizations" => {
            Whole(standard::applicable_roles)
        }
        "usage_privileges" | "role_usage_grants" => Whole(standard::usage_privileges),
        "udt_privileges" | "role_udt_grants" => Relations(standard::row_type_privileges),
        "data_type_privileges" => Whole(standard::usage::type_descriptors),
        "column_column_usage" => Relations(standard::usage::generated_columns),
        "column_udt_usage" => Relations(standard::usage::column_types),
        "view_column_usage" => Relations(standard::usage::view_columns),
        "tables" => Relations(standard::table),
        "views" => Relations(standard::view),
        "view_table_usage" => Relations(standard::view_tables),
        "sequences" => Relations(standard::sequence),
        "columns" => Relations(standard::columns),
        "element_types" => Relations(standard::element_types),
        "table_privileges" | "role_table_grants" => Relations(standard::table_privileges),
        "column_privileges" | "role_column_grants" => Relations(standard::column_privileges),
        "table_constraints" => Tables(standard::table_constraints),
        "check_constraints" => Constraints(standard::checks, standard::domain_checks),
        "domains" => Domains(standard::domain),
        "domain_constraints" => Domains(standard::domain_constraints),
        "domain_udt_usage" => Domains(standard::domain_base),
        "column_domain_usage" => Relations(standard::domain_columns),
        "attributes" => Relations(standard::attributes),
        "user_defined_types" => Relations(standard::composite_type),
        "key_column_usage" => Tables(standard::key_columns),
        "referential_constraints" => Tables(standard::foreign_keys),
        "constraint_column_usage" => Tables(standard::used_columns),
        "constraint_table_usage" => Tables(standard::used_tables),
        _ => EMPTY.split(' ').any(|empty| empty == table).then_some(Database(|_, _| {}))?,
    })
}

/// The indexed columns of a table, most selective first.
pub(crate) fn indexes(table: &str) -> &'static [(&'static str, Key)] {
    use Key::{Name, Needed, Oid};
    match table {
        "pg_class" => &[("oid", Oid), ("relname", Name)],
        "pg_attribute" => &[("attrelid", Oid)],
        "pg_attrdef" => &[("adrelid", Oid)],
        "pg_index" => &[("indexrelid", Oid), ("indrelid", Oid)],
        "pg_constraint" => {
            &[("oid", Oid), ("conrelid", Oid), ("conname", Name), ("confrelid", Needed)]
        }
        "pg_depend" => &[("refobjid", Needed)],
        "pg_description" | "pg_shdescription" => &[("objoid", Oid)],
        "pg_largeobject" => &[("loid", Oid)],
        "pg_largeobject_metadata" => &[("oid", Oid)],
        "pg_stat_all_tables" | "pg_stat_user_tables" => &[("relid", Oid), ("relname", Name)],
        "pg_stat_all_indexes" | "pg_stat_user_indexes" => {
            &[("indexrelid", Oid), ("relid", Oid), ("relname", Name)]
        }
        "pg_inherits" => &[("inhrelid", Oid), ("inhparent", Needed)],
        "pg_partitioned_table" => &[("partrelid", Oid)],
        "pg_sequence" => &[("seqrelid", Oid)],
        "pg_rewrite" => &[("ev_class", Oid)],
        "pg_enum" => &[("enumtypid", Oid)],
        "pg_namespace" | "pg_opclass" | "pg_proc" => &[("oid", Oid)],
        "pg_type" => &[("oid", Oid), ("typname", Name)],
        "pg_trigger" => &[("tgrelid", Oid)],
        "pg_policy" => &[("polrelid", Oid)],
        "pg_policies" => &[("tablename", Name)],
        "triggers" => &[("event_object_table", Name)],
        "pg_collation" => &[("oid", Oid), ("collname", Name)],
        "collations" => &[("collation_name", Name)],
        "pg_tables" | "pg_stats" => &[("tablename", Name)],
        "pg_indexes" => &[("indexname", Name), ("tablename", Name)],
        "pg_views" => &[("viewname", Name)],
        "pg_sequences" => &[("sequencename", Name)],
        "tables" | "views" | "columns" | "table_privileges" | "column_privileges" => {
            &[("table_name", Name)]
        }
        "table_constraints" | "key_column_usage" => {
            &[("constraint_name", Name), ("table_name", Name)]
        }
        "check_constraints" | "referential_constraints" | "constraint_column_usage" => {
            &[("constraint_name", Name)]
        }
        _ => &[],
    }
}

/// The column that names the schema of each row's relation, by OID or by name. One schema can hold
/// all tables, so the planner does not count it as an index.
fn schema_column(table: &str) -> Option<&'static str> {
    Some(match table {
        "pg_class" => "relnamespace",
        "pg_constraint" => "connamespace",
        "pg_tables"
        | "pg_views"
        | "pg_matviews"
        | "pg_indexes"
        | "pg_sequences"
        | "pg_policies"
        | "pg_stats"
        | "pg_stat_all_tables"
        | "pg_stat_user_tables"
        | "pg_stat_all_indexes"
        | "pg_stat_user_indexes" => "schemaname",
        "tables" | "views" | "columns" | "table_privileges" | "column_privileges"
        | "role_table_grants" | "role_column_grants" | "table_constraints" | "key_column_usage" => {
            "table_schema"
        }
        "check_constraints" | "referential_constraints" | "constraint_column_usage" => {
            "constraint_schema"
        }
        "sequences" => "sequence_schema",
        "triggers" => "trigger_schema",
        _ => return None,
    })
}

impl Viewer<'_> {
    /// The rows of one of [`crate::virtual_tables`]. The caller has checked the right to read it.
    ///
    /// # Errors
    /// 0A000 if Quorate does not fill the table.
    pub fn rows(self, scan: VirtualScan<'_>) -> Result<Vec<Row>> {
        let objects = self.objects();
        let name = &scan.table.name;
        let mut out = Sink::new(scan);
        match source(name) {
            Some(RowSource::Whole(all)) => all(self, &mut out),
            Some(RowSource::Database(all)) => all(objects, &mut out),
            Some(RowSource::Relations(each)) => {
                objects
                    .candidates(&out)
                    .into_iter()
                    .try_for_each(|relation| each(self, relation, &mut out))?;
            }
            Some(RowSource::Tables(each)) => {
                objects.tables(&out).try_for_each(|table| each(self, table, &mut out))?;
            }
            Some(RowSource::Routines(each)) => {
                objects.routines().try_for_each(|routine| each(self, routine, &mut out))?;
            }
            Some(RowSource::Domains(each)) => {
                objects.domains().try_for_each(|domain| each(self, domain, &mut out))?;
            }
            Some(RowSource::Constraints(of_table, of_domain)) => {
                objects.tables(&out).try_for_each(|table| of_table(self, table, &mut out))?;
                let mut domains = objects.sought_domains(&out).into_iter();
                domains.try_for_each(|domain| of_domain(self, domain, &mut out))?;
            }
            None => {
                return Err(SqlError::unsupported(format_args!(
                    "{}.{name}",
                    objects.schema_name(scan.table.schema)
                )));
            }
        }
        Ok(out.finish())
    }
}

impl<'a> Objects<'a> {
    /// The stored tables that can have rows for a scan.
    pub fn tables(self, out: &Sink<'_>) -> impl Iterator<Item = &'a Table> + use<'a> {
        self.candidates(out).into_iter().filter_map(|relation| match relation {
            Relation::Table(table) => Some(&**table),
            _ => None,
        })
    }

    /// The domains that can have rows for a scan, ascending by OID.
    fn sought_domains(self, out: &Sink<'_>) -> Vec<&'a Domain> {
        let Some(schema) = self.sought_schema(out) else { return self.domains().collect() };
        let members = self.catalog.user_oids(schema).filter_map(|oid| self.catalog.domain(oid));
        members.map(|domain| &**domain).filter(|domain| self.is_listed(domain.schema)).collect()
    }

    /// `None` also for a schema that the catalog lacks: tables have rows in `pg_toast` too.
    fn sought_schema(self, out: &Sink<'_>) -> Option<Oid> {
        let names = [schema_column(&out.scan.table.name)?, "constraint_schema"];
        let schema = match names.into_iter().find_map(|column| out.sought(column))? {
            Value::Oid(oid) => self.catalog.schema(*oid),
            Value::Text(name) => self.catalog.schema_named(self.database, name),
            _ => None,
        };
        schema.map(|schema| schema.oid)
    }

    /// The relations that can have rows for a scan, ascending by OID. An index brings its table.
    pub(crate) fn candidates(self, out: &Sink<'_>) -> Vec<&'a Relation> {
        let catalog = self.catalog;
        let keys = indexes(&out.scan.table.name);
        let mut found = match keys.iter().find_map(|(column, key)| Some((key, out.sought(column)?)))
        {
            Some((Key::Oid, &Value::Oid(oid))) => {
                Vec::from_iter(catalog.relation(oid).or_else(|| catalog.constraint_holder(oid)))
            }
            Some((Key::Name, Value::Text(name))) => {
                catalog.relations_with_name(self.sought_schema(out), name).collect()
            }
            // Zero stands for no object, and the catalog does not list the users of all objects.
            Some((Key::Needed, &Value::Oid(oid)))
                if !matches!(catalog.relation(oid), None | Some(Relation::Index(..))) =>
            {
                // A foreign key has a row for each partition that it references.
                let ancestors =
                    catalog.table(oid).into_iter().flat_map(|own| catalog.ancestors(own));
                let keys = ancestors.flat_map(|ancestor| catalog.references_to(ancestor.oid));
                let children = keys.filter_map(|(child, _)| catalog.relation(child.oid));
                catalog.users_of(oid).chain(catalog.relation(oid)).chain(children).collect()
            }
            _ => match self.sought_schema(out) {
                Some(schema) => catalog.relations_in(schema).collect(),
                None => return self.relations().collect(),
            },
        };
        for place in 0..found.len() {
            if let Relation::Index(table, _) = found[place] {
                found.extend(catalog.relation(table.oid));
            }
        }
        found.retain(|relation| self.is_listed(relation.schema()));
        found.sort_by_key(|relation| relation.oid());
        found.dedup_by_key(|relation| relation.oid());
        found
    }
}
