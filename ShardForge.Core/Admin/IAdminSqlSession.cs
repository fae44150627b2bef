using ShardForge.Sql;

namespace ShardForge.Admin;

/// <summary>
/// An interactive SQL session that returns every value as text, in PostgreSQL's format. Disposing it rolls back an open transaction.
/// </summary>
/// <remarks>Run one command at a time. For typed values, use <c>ShardForgeCluster.Sql</c>.</remarks>
public interface IAdminSqlSession : IAsyncDisposable
{
    /// <summary>Runs one or more statements. Several statements in one text run as one transaction.</summary>
    /// <param name="text">The statements, separated by semicolons.</param>
    /// <param name="cancellationToken">Cancels the statements. A remote session is then closed.</param>
    /// <returns>The streamed results. Nothing runs until you enumerate them, and you must enumerate them to the end.</returns>
    /// <exception cref="Sql.ShardForgeSqlException">A statement failed; those after it did not run.</exception>
    IAsyncEnumerable<SqlPart> RunAsync(string text, CancellationToken cancellationToken = default);

    /// <summary>Runs <c>COPY … FROM STDIN</c> while its data is read: all rows are loaded, or none.</summary>
    /// <param name="statement">The one statement.</param>
    /// <param name="data">The data, in chunks that may split anywhere. If the enumeration throws, nothing is loaded and a remote session is
    /// closed.</param>
    /// <param name="cancellationToken">Cancels the statement. A remote session is then closed.</param>
    /// <returns>The same as <see cref="RunAsync"/>.</returns>
    /// <exception cref="Sql.ShardForgeSqlException">The statement failed. The rest of the data may not have been read.</exception>
    IAsyncEnumerable<SqlPart> CopyFromAsync(
        string statement, IAsyncEnumerable<ReadOnlyMemory<byte>> data, CancellationToken cancellationToken = default);

    /// <summary>Runs statements as <see cref="RunAsync"/> does, among which may be <c>COPY … TO STDOUT</c>.</summary>
    /// <param name="text">The statements, separated by semicolons.</param>
    /// <param name="cancellationToken">Cancels the statements. A remote session is then closed.</param>
    /// <returns>The streamed results, with the output of COPY in <see cref="SqlPart.Data"/>.</returns>
    /// <exception cref="Sql.ShardForgeSqlException">A statement failed; those after it did not run.</exception>
    IAsyncEnumerable<SqlPart> CopyToAsync(string text, CancellationToken cancellationToken = default);
}

/// <summary>One part of the streamed result of SQL statements. A query yields its columns, then rows, then its command tag.</summary>
public sealed record SqlPart
{
    /// <summary>The columns of a result that begins with this part, or null.</summary>
    public IReadOnlyList<SqlColumn>? Columns { get; init; }

    /// <summary>The next rows, with a value for each column; null for NULL.</summary>
    public IReadOnlyList<IReadOnlyList<string?>> Rows { get; init; } = [];

    /// <summary>The next whole rows of <c>COPY … TO STDOUT</c>, in that statement's format and encoding.</summary>
    public ReadOnlyMemory<byte> Data { get; init; }

    /// <summary>The command tag of a statement that has completed, such as <c>INSERT 0 1</c>, or null.</summary>
    public string? Done { get; init; }

    /// <summary>
    /// The notices and warnings that were raised since the previous part, such as <c>NOTICE: table "t" does not exist</c>.
    /// </summary>
    public IReadOnlyList<string> Notices { get; init => field = value ?? []; } = [];

    /// <summary>Whether a transaction is open after the statement. It is meaningful together with <see cref="Done"/>.</summary>
    public bool IsInTransaction { get; init; }
}

/// <summary>A column of a result.</summary>
/// <param name="Name">The column's name, which need not be unique.</param>
/// <param name="Type">The SQL type, such as <c>integer</c> or <c>character varying(20)</c>.</param>
public sealed record SqlColumn(string Name, string Type);
