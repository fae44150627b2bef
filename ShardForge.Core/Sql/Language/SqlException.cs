namespace ShardForge.Sql.Language;

/// <summary>A statement was refused or failed, in the terms of PostgreSQL. Each skin turns it into what its clients expect.</summary>
/// <remarks><paramref name="sqlState"/>: a constant of <see cref="Language.SqlState"/>.
/// <paramref name="message"/>: as PostgreSQL words it: lower case, no full stop; clients and tests compare it.
/// <paramref name="position"/>: of the fault in the text of the statement, in characters from 1; 0: none.</remarks>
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

    /// <summary>The function of PostgreSQL that reports it, for the one error that drivers know by it.</summary>
    public string? Routine { get; init; }

    /// <summary>The same error, told where it happened. A place that is known already stays.</summary>
    public SqlException At(int position) => Position != 0 || position == 0 ? this : Copy(position, Detail, Where);

    /// <summary>The same error, from a text that is not the client's, so that its position means nothing there.</summary>
    public SqlException Within(string where) => Copy(position: 0, Detail, Where ?? where);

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

    /// <summary>For what PostgreSQL has and ShardForge has not: refused by name, never accepted and ignored.</summary>
    public static SqlException NotSupported(string what, int position = 0) =>
        new(Language.SqlState.FeatureNotSupported, $"{what} is not supported", position);
}
