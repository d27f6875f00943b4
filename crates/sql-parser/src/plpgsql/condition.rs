//! The names of conditions.

use quorate_sql_types::{Result, SqlError, SqlState, work};

/// The conditions without a constant in [`SqlState`]. Only RAISE produces them.
const ONLY_RAISED: &str = "\
    sql_statement_not_yet_complete=03000 triggered_action_exception=09000 locator_exception=0F000 \
    invalid_locator_specification=0F001 diagnostics_exception=0Z000 \
    invalid_argument_for_xquery=10608 not_an_xml_document=2200L invalid_xml_document=2200M \
    invalid_xml_content=2200N invalid_xml_comment=2200S invalid_xml_processing_instruction=2200T \
    invalid_json_text=22032 non_unique_keys_in_a_json_object=22037 \
    too_many_json_array_elements=2203D too_many_json_object_members=2203E \
    sql_json_item_cannot_be_cast_to_target_type=2203G sql_routine_exception=2F000 \
    modifying_sql_data_not_permitted=2F002 prohibited_sql_statement_attempted=2F003 \
    reading_sql_data_not_permitted=2F004 external_routine_exception=38000 \
    containing_sql_not_permitted=38001 modifying_sql_data_not_permitted=38002 \
    prohibited_sql_statement_attempted=38003 reading_sql_data_not_permitted=38004 \
    invalid_sqlstate_returned=39001 null_value_not_allowed=39004 srf_protocol_violated=39P02 \
    event_trigger_protocol_violated=39P03 fdw_error=HV000 fdw_column_name_not_found=HV005 \
    fdw_dynamic_parameter_value_needed=HV002 fdw_function_sequence_error=HV010 \
    fdw_inconsistent_descriptor_information=HV021 fdw_invalid_attribute_value=HV024 \
    fdw_invalid_column_name=HV007 fdw_invalid_column_number=HV008 fdw_invalid_data_type=HV004 \
    fdw_invalid_data_type_descriptors=HV006 fdw_invalid_descriptor_field_identifier=HV091 \
    fdw_invalid_handle=HV00B fdw_invalid_option_index=HV00C fdw_invalid_option_name=HV00D \
    fdw_invalid_string_length_or_buffer_length=HV090 fdw_invalid_string_format=HV00A \
    fdw_invalid_use_of_null_pointer=HV009 fdw_too_many_handles=HV014 fdw_out_of_memory=HV001 \
    fdw_no_schemas=HV00P fdw_option_name_not_found=HV00J fdw_reply_handle=HV00K \
    fdw_schema_not_found=HV00Q fdw_table_not_found=HV00R fdw_unable_to_create_execution=HV00L \
    fdw_unable_to_create_reply=HV00M fdw_unable_to_establish_connection=HV00N plpgsql_error=P0000";

/// At least one code. A few names occur in two classes.
pub(super) fn codes_named(name: &str) -> Result<Vec<SqlState>> {
    work::read(ONLY_RAISED.len());
    let others = ONLY_RAISED
        .split(' ')
        .filter_map(|entry| SqlState::from_code(entry.strip_prefix(name)?.strip_prefix('=')?));
    // The classes below 03 are successes and warnings.
    let own = SqlState::named(name).filter(|code| code.as_str() >= "03");
    let codes = Vec::from_iter(own.into_iter().chain(others));
    if codes.is_empty() {
        let message = format!("unrecognized exception condition \"{name}\"");
        return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
    }
    Ok(codes)
}

/// Reads a code or the name of a condition, as RAISE takes them.
///
/// # Errors
/// 42704 if the text is neither.
pub fn condition_code(text: &str) -> Result<SqlState> {
    SqlState::from_code(text).map_or_else(|| Ok(codes_named(text)?[0]), Ok)
}
