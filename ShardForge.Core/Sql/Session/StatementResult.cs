using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session;

/// <summary>A column of a result, as clients are told of it.</summary>
internal sealed record ResultColumn(string Name, SqlType Type, int Modifier, Plan.ColumnOrigin Origin = default);

/// <summary>What one statement gave.</summary>
internal sealed class StatementResult
{
    /// <summary><c>SELECT</c>, <c>CREATE TABLE</c>.</summary>
    public required string Tag { get; init; }

    /// <summary>Empty: the statement gives no rows.</summary>
    public IReadOnlyList<ResultColumn> Columns { get; init; } = [];

    /// <summary>It has rows to read, be it none.</summary>
    public bool HasRows { get; init; }

    /// <summary>Rows that were changed; of a query -1, since they are not counted before they are read.</summary>
    public long ChangedCount { get; init; } = -1;

    /// <summary>To be read once, and before the next statement of the session.</summary>
    public IAsyncEnumerable<List<SqlValue[]>> Rows { get; init; } = AsyncEnumerable.Empty<List<SqlValue[]>>();
}
