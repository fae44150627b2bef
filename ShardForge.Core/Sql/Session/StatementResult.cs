using ShardForge.Sql.Planner;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session;

/// <summary>The result of one statement.</summary>
internal sealed class StatementResult
{
    /// <summary>The command tag, such as <c>SELECT</c> or <c>CREATE TABLE</c>.</summary>
    public required string Tag { get; init; }

    /// <summary>The result columns. The list is empty if the statement returns no rows.</summary>
    public IReadOnlyList<ResultColumn> Columns { get; init; } = [];

    /// <summary>Whether the statement returns a result set, even an empty one.</summary>
    public bool HasRows { get; init; }

    /// <summary>Whether the rows come from a binary cursor, and so are sent in binary unless the client chooses their format.</summary>
    public bool IsBinary { get; init; }

    /// <summary>The number of changed rows, or -1 for a query, whose rows are not counted in advance.</summary>
    public long ChangedCount { get; init; } = -1;

    /// <summary>The rows in batches. Those of a query can be read only once, and all only before the next statement.</summary>
    public IAsyncEnumerable<List<SqlValue[]>> Rows { get; init; } = AsyncEnumerable.Empty<List<SqlValue[]>>();
}
