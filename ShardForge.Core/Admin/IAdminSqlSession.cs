namespace ShardForge.Admin;

/// <summary>A session of SQL for people: every value is text, as PostgreSQL writes it. Disposing it rolls back a transaction that is
/// open.</summary>
/// <remarks>One text at a time. Programs that want types have <c>ShardForgeCluster.Sql</c>.</remarks>
public interface IAdminSqlSession : IAsyncDisposable
{
    /// <summary>Runs one or more statements. Several in one text are one transaction.</summary>
    /// <param name="text">Separated by semicolons.</param>
    /// <param name="cancellationToken">Ends it, and with it a session in another process.</param>
    /// <returns>What they give, as it comes. Nothing runs before it is read, and all of it has to be read.</returns>
    /// <exception cref="Sql.ShardForgeSqlException">A statement failed; those behind it did not run.</exception>
    IAsyncEnumerable<SqlPart> RunAsync(string text, CancellationToken cancellationToken = default);

    /// <summary>Runs <c>COPY … FROM STDIN</c> while its data is read: all rows are loaded, or none.</summary>
    /// <param name="statement">The one statement.</param>
    /// <param name="data">Its data, cut anywhere. If the enumeration throws, nothing is loaded, and a session in another process ends.
    /// </param>
    /// <param name="cancellationToken">Ends it, and with it a session in another process.</param>
    /// <returns>The same as <see cref="RunAsync"/>.</returns>
    /// <exception cref="Sql.ShardForgeSqlException">The statement failed. The rest of the data may not have been read.</exception>
    IAsyncEnumerable<SqlPart> CopyFromAsync(
        string statement, IAsyncEnumerable<ReadOnlyMemory<byte>> data, CancellationToken cancellationToken = default) =>
        throw new NotSupportedException("This session cannot take data for COPY.");
}

/// <summary>A part of what statements give. For a query: the columns, then rows, then the end.</summary>
public sealed record SqlPart
{
    /// <summary>Not null: a result begins, and has these columns.</summary>
    public IReadOnlyList<SqlColumn>? Columns { get; init; }

    /// <summary>The next rows, with a value for each column; null for NULL.</summary>
    public IReadOnlyList<IReadOnlyList<string?>> Rows { get; init; } = [];

    /// <summary>Not null: a statement is done, and this is what it was: <c>INSERT 0 1</c>.</summary>
    public string? Done { get; init; }

    /// <summary>The notices and warnings that were raised since the part before, such as <c>NOTICE: table "t" does not exist</c>.
    /// </summary>
    public IReadOnlyList<string> Notices { get; init => field = value ?? []; } = [];

    /// <summary>With <see cref="Done"/>: a transaction is open.</summary>
    public bool IsInTransaction { get; init; }
}

/// <summary>A column of a result.</summary>
/// <param name="Name">Need not be the only one of that name.</param>
/// <param name="Type">As in <c>integer</c>, <c>character varying(20)</c>.</param>
public sealed record SqlColumn(string Name, string Type);
