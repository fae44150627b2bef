namespace ShardForge.Sql.Syntax;

/// <summary>
/// A SQL error with PostgreSQL's SQLSTATE and error fields. The ADO.NET provider and the wire protocol convert it for their clients.
/// </summary>
/// <remarks>
/// <paramref name="sqlState"/> is a constant of <see cref="SqlState"/>. <paramref name="message"/> uses PostgreSQL's wording, in
/// lower case and without a full stop, because clients and tests compare it. <paramref name="position"/> is the one-based character
/// position of the error in the statement, or 0 for none.
/// </remarks>
internal sealed class SqlException(string sqlState, string message, int position = 0, Exception? innerException = null)
    : Exception(message, innerException)
{
    public string SqlState { get; } = sqlState;

    public int Position { get; } = position;

    public string? Detail { get; init; }

    public string? Hint { get; set; }

    /// <summary>What was being done, such as the line and column of COPY. Clients show it as CONTEXT.</summary>
    public string? Where { get; set; }

    public string? SchemaName { get; init; }

    public string? TableName { get; init; }

    public string? ColumnName { get; init; }

    public string? DataTypeName { get; init; }

    public string? ConstraintName { get; init; }

    /// <summary>
    /// The name of the PostgreSQL source function that reports this error. Set only for an error that drivers recognize by that field.
    /// </summary>
    public string? Routine { get; init; }

    /// <summary>Returns the error with a position, unless it already has one.</summary>
    public SqlException At(int position) => Position != 0 || position == 0 ? this : Copy(position, Detail, Where);

    /// <summary>Returns the error with a CONTEXT and without its position, which refers to a text that the client did not send.</summary>
    public SqlException Within(string where) => Copy(position: 0, Detail, Where ?? where);

    /// <summary>Like <see cref="Within"/>, but adds the lines of an outer call to a CONTEXT, until that is too long to be of use.</summary>
    public SqlException Inside(string where) =>
        Copy(position: 0, Detail, Where is null ? where : Where.Length > 16_384 ? Where : $"{Where}\n{where}");

    public SqlException WithoutPosition() => Copy(position: 0, Detail, Where);

    public SqlException WithoutDetail() => Copy(Position, detail: null, Where);

    private SqlException Copy(int position, string? detail, string? where) => new(SqlState, Message, position, InnerException)
    {
        Detail = detail,
        Hint = Hint,
        Where = where,
        SchemaName = SchemaName,
        TableName = TableName,
        ColumnName = ColumnName,
        DataTypeName = DataTypeName,
        ConstraintName = ConstraintName,
        Routine = Routine,
    };

    /// <summary>
    /// Creates error 0A000 for a PostgreSQL feature that ShardForge lacks. Such a feature is always rejected by name, and never silently
    /// ignored.
    /// </summary>
    public static SqlException NotSupported(string what, int position = 0) =>
        new(Syntax.SqlState.FeatureNotSupported, $"{what} is not supported", position);
}
