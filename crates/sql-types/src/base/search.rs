//! `tsvector` and `tsquery`.
//!
//! PostgreSQL orders both by their size first, and most of their parts descend. The keys define
//! that order here.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};

use super::{ALLOCATION, Io, Operations};
use crate::binary::{int4, invalid, take};
use crate::codec::{TSQUERY, TSVECTOR, put_body, put_bytes};
use crate::key::{KeyReader, put_integer, put_string};
use crate::search::{Connective, POSITIONS_MAX, Position, QueryBuilder, QueryNode, Term};
use crate::search::{QUERY_DEPTH_MAX, TsQuery, TsVector, VectorBuilder, Weight, WeightSet};
use crate::text::put;
use crate::{Encoding, Result, SqlError, SqlState, Type, Value, work};

pub(crate) struct TsVectorOps;

impl Operations for TsVectorOps {
    type Datum = TsVector;

    fn compare(left: &TsVector, right: &TsVector) -> Ordering {
        if left == right {
            return Ordering::Equal;
        }
        let by_size = left.size_in_postgres().cmp(&right.size_in_postgres());
        by_size.then_with(|| key_of::<Self>(left).cmp(&key_of::<Self>(right)))
    }

    fn hash(vector: &TsVector, state: &mut impl Hasher) {
        vector.hash(state);
    }

    fn is_identical(left: &TsVector, right: &TsVector) -> bool {
        left == right
    }

    fn heap_size(vector: &TsVector) -> usize {
        ALLOCATION + vector.as_bytes().len()
    }

    fn steps(vector: &TsVector) -> usize {
        vector.as_bytes().len() / work::BYTES_PER_STEP
    }

    fn read_text(text: &str, _: Io<'_>) -> Result<Value> {
        TsVector::parse(text).map(Value::from)
    }

    fn write_text(vector: &TsVector, _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        put(out, format_args!("{vector}"));
        Ok(())
    }

    fn read_binary(input: &mut &[u8], io: Io<'_>) -> Result<Value> {
        let mut lexemes = BTreeMap::new();
        for _ in 0..int4(input)? as u32 {
            let lexeme = take_lexeme(input, io.context.settings().client_encoding)?;
            let positions = work::stepping(0..u16::from_be_bytes(take(input)?))
                .map(|_| take(input).map(u16::from_be_bytes).map(Position))
                .collect::<Result<Vec<_>>>()?;
            let places = [0].into_iter().chain(positions.iter().map(|position| position.place()));
            if positions.len() > POSITIONS_MAX || !places.is_sorted_by(|left, right| left < right) {
                return Err(invalid("invalid positions in tsvector"));
            }
            if lexemes.insert(lexeme, positions).is_some() {
                return Err(invalid("repeated lexeme in tsvector"));
            }
        }
        let mut builder = VectorBuilder::default();
        for (lexeme, positions) in lexemes {
            builder.push(lexeme.as_bytes(), positions);
        }
        builder.finish().map(Value::from)
    }

    fn write_binary(vector: &TsVector, io: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        out.extend((vector.len() as u32).to_be_bytes());
        for lexeme in vector.lexemes() {
            put_lexeme(&lexeme.text(), io.context.settings().client_encoding, out)?;
            out.extend((lexeme.positions().len() as u16).to_be_bytes());
            out.extend(lexeme.positions().flat_map(|position| position.0.to_be_bytes()));
        }
        Ok(())
    }

    fn read_stored(_: u8, input: &mut &[u8], _: usize) -> Option<Value> {
        TsVector::from_bytes(input).map(Value::from)
    }

    fn write_stored(vector: &TsVector, out: &mut Vec<u8>) {
        put_bytes(TSVECTOR, vector.as_bytes(), out);
    }

    fn read_key(key: &mut KeyReader<'_, '_>, _: Type) -> Option<Value> {
        let mut builder = VectorBuilder::default();
        let _size: u32 = key.integer()?;
        for _ in 0..key.integer::<u32>()? {
            let (_is_stripped, lexeme) = (key.byte()?, key.text()?);
            let positions = (0..take_descending(key)?).map(|_| {
                let bits = usize::from(take_descending(key)?);
                Some(Position::new(bits / 4, Weight::ALL[bits % 4]))
            });
            builder.push(lexeme.as_bytes(), positions.collect::<Option<Vec<_>>>()?);
        }
        builder.finish().ok().map(Value::from)
    }

    fn write_key(vector: &TsVector, out: &mut Vec<u8>) {
        put_integer(vector.size_in_postgres() as i128, out);
        put_integer(vector.len() as i128, out);
        for lexeme in vector.lexemes() {
            out.push((!lexeme.has_positions()).into());
            put_string(lexeme.bytes, out);
            put_descending(lexeme.positions().len() as u16, out);
            for position in lexeme.positions() {
                put_descending(position.place() * 4 + position.weight() as u16, out);
            }
        }
    }
}

// The binary form has one of these before each node, and then one of the operators.
const TERM: u8 = 1;
const OPERATOR: u8 = 2;

const NO_OPERATOR: u8 = 0;
const NOT: u8 = 1;
const AND: u8 = 2;
const OR: u8 = 3;
const PHRASE: u8 = 4;

pub(crate) struct TsQueryOps;

impl Operations for TsQueryOps {
    type Datum = TsQuery;

    /// Comparisons ignore weights and prefixes.
    const KEY_IS_LOSSY: bool = true;

    fn compare(left: &TsQuery, right: &TsQuery) -> Ordering {
        key_of::<Self>(left).cmp(&key_of::<Self>(right))
    }

    fn hash(query: &TsQuery, state: &mut impl Hasher) {
        query.terms().for_each(|term| term.lexeme.hash(state));
    }

    fn is_identical(left: &TsQuery, right: &TsQuery) -> bool {
        left.root() == right.root()
    }

    fn heap_size(query: &TsQuery) -> usize {
        query.node_count() * (ALLOCATION + size_of::<QueryNode>()) + query.lexeme_bytes()
    }

    fn steps(query: &TsQuery) -> usize {
        query.node_count()
    }

    fn read_text(text: &str, io: Io<'_>) -> Result<Value> {
        let query = TsQuery::parse(text)?;
        if query.root().is_none() {
            io.context.report(crate::search::empty_query_notice(text));
        }
        Ok(query.into())
    }

    fn write_text(query: &TsQuery, _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        put(out, format_args!("{query}"));
        Ok(())
    }

    fn read_binary(input: &mut &[u8], io: Io<'_>) -> Result<Value> {
        take_query(input, io.context.settings().client_encoding).map(Value::from)
    }

    fn write_binary(query: &TsQuery, io: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        put_query(query, io.context.settings().client_encoding, out)
    }

    fn read_stored(_: u8, input: &mut &[u8], _: usize) -> Option<Value> {
        take_query(input, Encoding::Utf8).ok().map(Value::from)
    }

    fn write_stored(query: &TsQuery, out: &mut Vec<u8>) {
        put_body(TSQUERY, out, &|out| {
            put_query(query, Encoding::Utf8, out).expect("UTF-8 has every character");
        });
    }

    fn read_key(key: &mut KeyReader<'_, '_>, _: Type) -> Option<Value> {
        let (count, _bytes) = (key.integer::<u32>()?, key.integer::<u32>()?);
        let root = if count == 0 { None } else { Some(take_node_key(key, 0)?) };
        TsQuery::new(root).ok().map(Value::from)
    }

    fn write_key(query: &TsQuery, out: &mut Vec<u8>) {
        put_integer(query.node_count() as i128, out);
        put_integer(query.lexeme_bytes() as i128, out);
        if let Some(root) = query.root() {
            put_node_key(root, out);
        }
    }
}

fn key_of<T: Operations>(datum: &T::Datum) -> Vec<u8> {
    let mut key = Vec::new();
    T::write_key(datum, &mut key);
    key
}

fn put_descending(number: u16, out: &mut Vec<u8>) {
    out.extend((!number).to_be_bytes());
}

fn take_descending(key: &mut KeyReader<'_, '_>) -> Option<u16> {
    Some(!u16::from_be_bytes([key.byte()?, key.byte()?]))
}

fn put_lexeme(lexeme: &str, encoding: Encoding, out: &mut Vec<u8>) -> Result<()> {
    let start = out.len();
    out.extend_from_slice(lexeme.as_bytes());
    encoding.encode_appended(out, start).map(|()| out.push(0))
}

fn take_lexeme(input: &mut &[u8], encoding: Encoding) -> Result<String> {
    work::spend(4);
    let Some(length) = input.iter().position(|byte| *byte == 0) else {
        return Err(SqlError::new(SqlState::PROTOCOL_VIOLATION, "invalid string in message"));
    };
    let lexeme = encoding.decode(&input[..length])?.into_owned();
    *input = &input[length + 1..];
    if lexeme.is_empty() { Err(invalid("empty lexeme")) } else { Ok(lexeme) }
}

fn operator_of(node: &QueryNode) -> u8 {
    match node {
        QueryNode::Term(_) => NO_OPERATOR,
        QueryNode::Not(_) => NOT,
        QueryNode::Join(Connective::And, ..) => AND,
        QueryNode::Join(Connective::Or, ..) => OR,
        QueryNode::Join(Connective::Phrase(_), ..) => PHRASE,
    }
}

fn put_query(query: &TsQuery, encoding: Encoding, out: &mut Vec<u8>) -> Result<()> {
    out.extend((query.node_count() as u32).to_be_bytes());
    for node in query.nodes() {
        if let QueryNode::Term(term) = node {
            out.extend([TERM, term.weights.0, term.is_prefix.into()]);
            put_lexeme(&term.lexeme, encoding, out)?;
            continue;
        }
        out.extend([OPERATOR, operator_of(node)]);
        if let QueryNode::Join(Connective::Phrase(distance), ..) = node {
            out.extend(distance.to_be_bytes());
        }
    }
    Ok(())
}

fn take_query(input: &mut &[u8], encoding: Encoding) -> Result<TsQuery> {
    enum Item {
        Term(Term),
        Not,
        Join(Connective),
    }
    let malformed = || invalid("malformed tsquery");
    let mut items = Vec::new();
    for _ in work::stepping(0..int4(input)? as u32) {
        items.push(match take(input)? {
            [TERM, weights @ ..16] => Item::Term(Term {
                weights: WeightSet(weights),
                is_prefix: take::<1>(input)? != [0],
                lexeme: take_lexeme(input, encoding)?,
            }),
            [OPERATOR, NOT] => Item::Not,
            [OPERATOR, AND] => Item::Join(Connective::And),
            [OPERATOR, OR] => Item::Join(Connective::Or),
            [OPERATOR, PHRASE] => {
                Item::Join(Connective::phrase(u16::from_be_bytes(take(input)?).into())?)
            }
            _ => return Err(malformed()),
        });
    }
    // Read backwards, each operator follows its operands.
    let mut builder = QueryBuilder::default();
    for item in items.into_iter().rev() {
        match (item, builder.operand_count()) {
            (Item::Term(term), _) => builder.term(term)?,
            (Item::Not, 1..) => builder.negate()?,
            (Item::Join(connective), 2..) => builder.join(connective)?,
            _ => return Err(malformed()),
        }
    }
    if builder.operand_count() > 1 { Err(malformed()) } else { builder.finish() }
}

fn put_node_key(node: &QueryNode, out: &mut Vec<u8>) {
    out.push(!operator_of(node));
    match node {
        QueryNode::Term(term) => {
            put_integer((!term.checksum()).into(), out);
            put_string(term.lexeme.as_bytes(), out);
        }
        QueryNode::Not(operand) => put_node_key(operand, out),
        QueryNode::Join(connective, left, right) => {
            put_node_key(right, out);
            put_node_key(left, out);
            if let Connective::Phrase(distance) = connective {
                put_descending(*distance, out);
            }
        }
    }
}

fn take_node_key(key: &mut KeyReader<'_, '_>, depth: usize) -> Option<QueryNode> {
    let operator = !key.byte().filter(|_| depth <= QUERY_DEPTH_MAX)?;
    if operator == NO_OPERATOR {
        let _checksum: i32 = key.integer()?;
        return Some(QueryNode::Term(Term { lexeme: key.text()?, ..Term::default() }));
    }
    let right = take_node_key(key, depth + 1)?;
    if operator == NOT {
        return Some(QueryNode::Not(right.into()));
    }
    let left = take_node_key(key, depth + 1)?;
    let connective = match operator {
        AND => Connective::And,
        OR => Connective::Or,
        PHRASE => Connective::Phrase(take_descending(key)?),
        _ => return None,
    };
    Some(QueryNode::join(connective, left, right))
}
