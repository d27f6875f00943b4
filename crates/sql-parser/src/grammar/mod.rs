//! The grammar of queries, as methods of `Tokens`.

mod call;
mod catalog_update;
mod change;
mod from;
mod json;
mod json_query;
mod operand;
mod operator;
mod query;
mod type_name;
mod window;
mod with;
