//! The operations of SQL/JSON in their own syntax.

use quorate_sql_functions::{JsonQuery, JsonVariable, Occasion, SqlJson};
use quorate_sql_types::json::clauses::{Behavior, QueryKind};
use quorate_sql_types::quote_identifier;

/// `result` names the type of the operation.
pub(super) fn describe(json: &SqlJson, args: &[String], result: &str) -> String {
    match json {
        SqlJson::Construct { container, .. } => {
            let items = Vec::from_iter(args.chunks(container.width()).map(|item| item.join(" : ")));
            let name = container.name().to_uppercase();
            format!("{name}({}{container} RETURNING {result})", items.join(", "))
        }
        SqlJson::Scalar(_) => format!("JSON_SCALAR({})", args[0]),
        SqlJson::ParseUnique => format!("JSON({} WITH UNIQUE KEYS)", args[0]),
        SqlJson::Test(predicate) => format!("({} {predicate})", args[0]),
        SqlJson::Fits(_) => format!("jsonb_populate_record_valid({})", args.join(", ")),
        SqlJson::Query(query) => describe_query(query, args, result),
        SqlJson::Table(table) => {
            let (inputs, values) = args.split_at(1 + table.paths.len());
            let on_error = if table.raises_errors { " ERROR ON ERROR" } else { "" };
            format!(
                "JSON_TABLE({}{}{on_error})",
                inputs.join(", "),
                passing(&table.variables, values)
            )
        }
    }
}

fn describe_query(query: &JsonQuery, args: &[String], result: &str) -> String {
    let (inputs, values) = args.split_at(2);
    let mut text = format!("{}({}", query.kind.name().to_uppercase(), inputs.join(", "));
    text += &passing(&query.variables, values);
    if query.kind != QueryKind::Exists {
        text += &format!(" RETURNING {result}{}", query.kind);
    }
    let fallbacks = &values[query.variables.len()..];
    for (occasion, value) in [Occasion::Empty, Occasion::Error].into_iter().zip(fallbacks) {
        match query.fallback(occasion).behavior {
            behavior if behavior == query.kind.usual_behavior() => {}
            Behavior::Default => text += &format!(" DEFAULT {value} {}", occasion.clause()),
            behavior => text += &format!(" {behavior} {}", occasion.clause()),
        }
    }
    text + ")"
}

fn passing(variables: &[JsonVariable], values: &[String]) -> String {
    let pairs = variables.iter().zip(values);
    let pairs = Vec::from_iter(
        pairs.map(|(variable, value)| format!("{value} AS {}", quote_identifier(&variable.name))),
    );
    if pairs.is_empty() { String::new() } else { format!(" PASSING {}", pairs.join(", ")) }
}
