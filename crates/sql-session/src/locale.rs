//! The locale that a new cluster begins with, and the databases that probably need another than C.

use quorate_sql_bind::{Purpose, Scope, compile_domain_check, compile_expression};
use quorate_sql_plan::expr::{Derivation, Expr, Op};
use quorate_sql_schema::{Catalog, Database, Locale, Object, Relation, SearchPath, Settings};
use quorate_sql_schema::{StoredSql, Table, oids};
use quorate_sql_store::{Claim, ClusterSetting, Isolation, PlainFormat};
use quorate_sql_types::inverted::TermClass;
use quorate_sql_types::{Collation, Oid, Result};

use crate::Service;

/// The usual name for [`Service::choose_founding_locale`].
pub const FOUNDING_LOCALE: &str = Locale::FOUNDING;

/// Checks a name for [`Service::choose_founding_locale`].
///
/// # Errors
/// 22023, with a hint that lists the forms.
pub fn check_locale(name: &str) -> Result<()> {
    Locale::named(name).map(drop)
}

/// The founding writes the first version.
fn is_untouched(catalog: &Catalog) -> bool {
    catalog.version().committed == 1
}

impl Service {
    /// Chooses the locale of the database `postgres`, and the default for further ones. It counts only
    /// if the cluster's catalog is still untouched when this node opens its first session.
    pub fn choose_founding_locale(&self, name: &str) {
        self.founding_locale.get_or_init(|| name.into());
    }

    /// The locale that this catalog still waits for.
    pub(crate) fn pending_locale(&self, catalog: &Catalog) -> Option<&str> {
        self.founding_locale.get().filter(|_| is_untouched(catalog)).map(String::as_str)
    }

    pub(crate) async fn apply_founding_locale(&self, name: &str) -> Result<()> {
        let locale = Locale::named(name)?;
        let mut transaction = self.store.begin(Isolation::ReadCommitted, oids::FIRST_ROLE);
        transaction.begin_ddl().await?;
        transaction.claim(&[Claim::Settings, Claim::DatabaseName("postgres")]).await?;
        let catalog = transaction.catalog().clone();
        let Some(first) = catalog.database(oids::FIRST_DATABASE) else { return Ok(()) };
        if !is_untouched(&catalog) {
            return Ok(());
        }
        let first = Database {
            locale: (locale != Locale::c()).then_some(locale),
            ..Database::clone(first)
        };
        let default = (ClusterSetting::DefaultLocale.name().into(), name.into());
        transaction.put(Object::Database(first.into()));
        transaction.put(Object::Settings(Settings([default].into()).into()));
        transaction.adopt_bundled_zones().await?;
        transaction.end_statement().await?;
        transaction.commit().await
    }
}

/// A database in which only ASCII has case, although a definition depends on case.
pub struct AsciiCase {
    /// The name of the database.
    pub database: String,
    /// Its first such definition, as in `index users_email of table users`.
    pub example: String,
}

/// The databases that may have lost their locale in a move from PostgreSQL.
pub fn databases_with_ascii_case(catalog: &Catalog) -> Vec<AsciiCase> {
    let is_ascii = |oid| catalog.default_collation(oid).has_ascii_case();
    let suspects = catalog.databases().filter(|database| is_ascii(database.oid));
    let found = suspects.filter_map(|database| {
        let of_table = catalog.relations(database.oid).find_map(|relation| match relation {
            Relation::Table(table) if !catalog.is_temporary(table.schema) => {
                Some(format!("{} of table {}", user_of_case(catalog, table)?, table.name))
            }
            _ => None,
        });
        let example = of_table.or_else(|| domain_with_case(catalog, database.oid))?;
        Some(AsciiCase { database: database.name.clone(), example })
    });
    found.collect()
}

fn domain_with_case(catalog: &Catalog, database: Oid) -> Option<String> {
    let scope = Scope { catalog, path: &SearchPath::default(), format: &PlainFormat::new(catalog) };
    let mut domains =
        catalog.domains().filter(|domain| catalog.database_with(domain.oid) == Some(database));
    let found = domains.find(|domain| {
        let mut checks = domain
            .checks
            .iter()
            .map(|check| compile_domain_check(domain, &check.condition, &scope));
        checks.any(|check| check.is_ok_and(|condition| condition.any(&uses_default_case)))
    });
    found.map(|domain| format!("domain {}", domain.name))
}

fn user_of_case(catalog: &Catalog, table: &Table) -> Option<String> {
    let scope = Scope { catalog, path: &SearchPath::default(), format: &PlainFormat::new(catalog) };
    let uses_case = |sql: &StoredSql, purpose| {
        compile_expression(sql, table, purpose, &scope)
            .is_ok_and(|expr| expr.any(&uses_default_case))
    };
    let index = table.indexes.iter().find(|index| {
        // A type such as `citext` compares in lower case.
        let lowers = |rules: Collation| !rules.is_deterministic() && rules.language().is_none();
        index.columns.iter().any(|key| {
            lowers(key.key_collation) || matches!(key.term_class(table), TermClass::Trigrams(_))
        }) || index.stored_sql().any(|sql| uses_case(sql, Purpose::IndexKey))
    });
    let check = || table.checks.iter().find(|check| uses_case(&check.condition, Purpose::Check));
    let column = || {
        table.columns.iter().find(|column| {
            column
                .generation
                .iter()
                .any(|from| uses_case(&from.expression, Purpose::Generated(column)))
        })
    };
    (index.map(|index| format!("index {}", index.name)))
        .or_else(|| check().map(|check| format!("constraint {}", check.name)))
        .or_else(|| column().map(|column| format!("column {}", column.name)))
}

/// With COLLATE, the user has chosen the rules.
fn uses_default_case(expr: &Expr) -> bool {
    let (Op::Call(function) | Op::Any(function) | Op::All(function)) = &expr.op else {
        return false;
    };
    let pattern = expr.args.get(1).and_then(Expr::as_constant).and_then(|pattern| pattern.as_str());
    function.depends_on_case(pattern) && Derivation::of_all(&expr.args) == Derivation::Default
}
