//! Generates single calls of functions, operators, aggregates and casts.

use crate::grammar::{Generator, alternatives};
use crate::server::{Rows, Server, Statement};

/// Left out are functions that describe the server, and functions whose arguments can request
/// gigabytes or need a special syntax. `calls.grammar` calls the latter.
const SIGNATURES: &str = "
    SELECT name, kind, (SELECT typname FROM pg_type WHERE oid = result),
        (SELECT string_agg(typname, ' ' ORDER BY place)
         FROM unnest(parameters) WITH ORDINALITY p (id, place) JOIN pg_type ON oid = id)
    FROM (
        SELECT quote_ident(proname), prokind, prorettype, proargtypes::oid[] FROM pg_proc
        WHERE provolatile <> 'v' AND pronargs > 0 AND prokind IN ('a', 'f') AND NOT proretset
            AND proname !~ '^(_?pg_|current_|to_reg|convert_|regexp_|has_|acl|makeacl|row_security)'
            AND proname !~ '_(description|record)$'
            AND proname NOT IN ('array_fill', 'factorial', 'format_type', 'lpad', 'repeat', 'rpad',
                'to_char', 'to_date', 'to_number', 'digest', 'hmac')
            AND oid NOT IN (SELECT aggfnoid FROM pg_aggregate WHERE aggkind <> 'n')
            AND (proname, pronargs) NOT IN (('length', 2), ('to_timestamp', 2))
        UNION ALL
        SELECT oprname, 'o', oprresult, ARRAY[oprleft, oprright] FROM pg_operator
    ) s (name, kind, result, parameters)
    ORDER BY 1, 4";

/// The last bits of their results depend on PostgreSQL's C library.
pub(crate) const INEXACT: &[&str] =
    &["cbrt", "||/", "asinh", "acosh", "atanh", "erf", "erfc", "gamma", "lgamma"];

const ELEMENTS: &[&str] = &["any", "anyelement", "anynonarray", "anycompatible"];
const ARRAYS: &[&str] = &["anyarray", "anycompatiblearray"];

struct Signature {
    name: String,
    class: Class,
    result: String,
    parameters: Vec<String>,
}

#[derive(PartialEq)]
enum Class {
    Function,
    Operator,
    Aggregate,
}

/// The signatures that both servers have. A new function is compared without being listed here.
pub(crate) struct Calls(Vec<Signature>);

impl Signature {
    /// An outer call would magnify the error of an inexact function.
    fn can_nest(&self) -> bool {
        self.class != Class::Aggregate && !INEXACT.contains(&&*self.name)
    }

    fn call(&self, arguments: &[String]) -> String {
        match (&self.class, arguments) {
            (Class::Operator, [right]) => format!("({} {right})", self.name),
            (Class::Operator, [left, right]) => format!("({left} {} {right})", self.name),
            _ => format!("{}({})", self.name, arguments.join(", ")),
        }
    }
}

/// A typed value for a parameter. Polymorphic parameters use `element`.
fn value(generator: &mut Generator, parameter: &str, element: &str) -> String {
    let rule = if ARRAYS.contains(&parameter) { "array" } else { "typed" };
    generator.rule(rule, if parameter.starts_with("any") { element } else { parameter })
}

fn has_values(parameter: &str) -> bool {
    [alternatives("type"), ELEMENTS, ARRAYS].iter().any(|names| names.contains(&parameter))
}

impl Calls {
    pub(crate) async fn discover(postgres: &mut Server, quorate: &mut Server) -> Self {
        let (mut signatures, mut refused, generator) = (Vec::new(), 0, &mut Generator::new(0));
        for row in postgres.0.query(SIGNATURES).await.expect("this is PostgreSQL").rows {
            let [name, kind, result, parameters] =
                std::array::from_fn(|at| row[at].clone().unwrap_or_default());
            let class = match &*kind {
                "o" => Class::Operator,
                "a" => Class::Aggregate,
                _ => Class::Function,
            };
            if !parameters.split(' ').all(has_values) {
                continue;
            }
            let signature = Signature {
                name,
                class,
                result,
                parameters: parameters.split(' ').map(Into::into).collect(),
            };
            let arguments = signature
                .parameters
                .iter()
                .map(|ty| format!("(SELECT {})", value(generator, ty, "int4")));
            let probe = format!("SELECT {} LIMIT 0", signature.call(&Vec::from_iter(arguments)));
            match quorate.run(&Statement::unordered(probe)).await {
                Err(failure) if failure.code == "0A000" => refused += 1,
                _ => signatures.push(signature),
            }
        }
        println!(
            "-- comparing {} signatures; Quorate refuses {refused} others with 0A000\n",
            signatures.len()
        );
        Self(signatures)
    }

    pub(crate) fn statement(&self, generator: &mut Generator) -> Statement {
        let element = generator.expand("<type>");
        let (output, rows) = match generator.random.below(20) {
            // Arrays and records hold the OID of an enum, which differs between servers.
            0 if element != "mood" => (generator.rule("binary", &element), Rows::Binary),
            1..10 => (generator.rule("call", &element), Rows::Ordered),
            _ => (self.call(generator, &element), Rows::Ordered),
        };
        Statement { sql: format!("SELECT {output}"), rows }
    }

    fn call(&self, generator: &mut Generator, element: &str) -> String {
        let values = |generator: &mut Generator, of: &Signature| {
            Vec::from_iter(of.parameters.iter().map(|ty| value(generator, ty, element)))
        };
        let signature = generator.random.choose(&self.0);
        if signature.class == Class::Aggregate {
            let rows = generator.several(4, |generator| values(generator, signature).join(", "));
            let columns =
                Vec::from_iter((1..=signature.parameters.len()).map(|at| format!("column{at}")));
            return format!("{} FROM (VALUES ({})) v", signature.call(&columns), rows.join("), ("));
        }
        // At most one argument can fail, so the order of evaluation does not matter.
        let mut arguments = values(generator, signature);
        let place = generator.random.below(arguments.len());
        let wanted = &signature.parameters[place];
        match generator.random.below(8) {
            _ if wanted.starts_with("any") => {}
            0 => arguments[place] = generator.expand(&format!("'<{wanted}.text>'")),
            1 => arguments[place] = generator.rule("typed", element),
            // Beside a NULL, a server need not evaluate the inner call.
            2 | 3 if !arguments.iter().any(|argument| argument.starts_with("NULL")) => {
                let inner = Vec::from_iter(
                    self.0.iter().filter(|it| it.result == *wanted && it.can_nest()),
                );
                if let Some(inner) = (!inner.is_empty()).then(|| generator.random.choose(&inner)) {
                    arguments[place] = inner.call(&values(generator, inner));
                }
            }
            _ => {}
        }
        signature.call(&arguments)
    }
}
