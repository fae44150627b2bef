using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Session.Procedures;

/// <summary>PL/pgSQL's condition names for the SQLSTATEs that can occur here.</summary>
internal static class ConditionNames
{
    private static readonly Dictionary<string, string> s_states = """
        0A000 feature_not_supported 20000 case_not_found 21000 cardinality_violation 22000 data_exception
        22001 string_data_right_truncation 22003 numeric_value_out_of_range 22004 null_value_not_allowed 22007 invalid_datetime_format
        22008 datetime_field_overflow 22012 division_by_zero 2201B invalid_regular_expression 22023 invalid_parameter_value
        2202E array_subscript_error 22P02 invalid_text_representation 23000 integrity_constraint_violation 23001 restrict_violation
        23502 not_null_violation 23503 foreign_key_violation 23505 unique_violation 23514 check_violation 23P01 exclusion_violation
        25006 read_only_sql_transaction 2BP01 dependent_objects_still_exist 3F000 invalid_schema_name 40000 transaction_rollback
        40001 serialization_failure 40P01 deadlock_detected 42000 syntax_error_or_access_rule_violation 42501 insufficient_privilege
        42601 syntax_error 42701 duplicate_column 42702 ambiguous_column 42703 undefined_column 42704 undefined_object
        42710 duplicate_object 42723 duplicate_function 42804 datatype_mismatch 42809 wrong_object_type 42830 invalid_foreign_key
        42846 cannot_coerce 42883 undefined_function 42P01 undefined_table 42P04 duplicate_database 42P06 duplicate_schema
        42P07 duplicate_table 42P16 invalid_table_definition 44000 with_check_option_violation 54000 program_limit_exceeded
        55000 object_not_in_prerequisite_state 55006 object_in_use 55P03 lock_not_available 57014 query_canceled P0000 plpgsql_error
        P0001 raise_exception P0002 no_data_found P0003 too_many_rows P0004 assert_failure XX000 internal_error
        """.Split([' ', '\r', '\n'], StringSplitOptions.RemoveEmptyEntries).Chunk(2)
        .ToDictionary(static pair => pair[1], static pair => pair[0]);

    /// <summary>Returns the SQLSTATE for a condition name. A SQLSTATE is returned unchanged.</summary>
    public static string StateOf(string name) =>
        name.Length == 5 && name.All(static c => char.IsAsciiDigit(c) || char.IsAsciiLetterUpper(c)) ? name
        : s_states.GetValueOrDefault(name)
            ?? throw new SqlException(SqlState.UndefinedObject, $"unrecognized exception condition \"{name}\"");

    public static SqlException Error(string name, string message) => new(StateOf(name), message);

    /// <summary>
    /// Whether a handler matches an error. A code that ends in 000 matches its whole class, and OTHERS matches everything except a
    /// cancellation and a failed assertion.
    /// </summary>
    public static bool Catches(this ErrorHandler handler, SqlException error) => handler.States.Count == 0
        ? error.SqlState != SqlState.Cancelled && error.SqlState != StateOf("assert_failure")
        : handler.States.Contains(error.SqlState) || handler.States.Contains(error.SqlState[..2] + "000");
}
