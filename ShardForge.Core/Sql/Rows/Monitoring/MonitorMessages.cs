using System.Text.Json.Serialization;
using ShardForge.Transactions;

namespace ShardForge.Sql.Rows.Monitoring;

/// <summary>What one node's <see cref="SqlMonitor"/> asks another. The numbers are sent between nodes, so never reuse one.</summary>
internal enum MonitorQuestion
{
    None = 0,
    Statements = 1,
    ResetStatements = 2,
    SlowStatements = 3,
    Usage = 4,
    Sizes = 5,
    Events = 6,
    TableNews = 7,
    Cells = 8,
}

/// <summary>A question with its arguments: the statements to reset, the shards to measure, or news of tables.</summary>
internal sealed record MonitorRequest(
    MonitorQuestion Question, uint UserOid = 0, long QueryId = 0, int[]? Shards = null, uint DatabaseOid = 0, List<TableNews>? News = null)
{
    public CellRequest? Cells { get; init; }
}

/// <summary>A node's answer. Only the members that belong to the question are set.</summary>
internal sealed record MonitorAnswer
{
    public List<StatementTotals>? Statements { get; init; }

    public long Evictions { get; init; }

    public DateTimeOffset ResetAt { get; init; }

    public List<SlowExecution>? Slow { get; init; }

    /// <summary>The number of slow statements within <see cref="SlowStatements.Window"/>.</summary>
    public long? SlowCount { get; init; }

    public List<RelationUsage>? Usage { get; init; }

    public List<IndexSize>? Sizes { get; init; }

    public CellAnswer? Cells { get; init; }

    public List<NotedEvent>? Events { get; init; }
}

/// <summary>One execution of a statement that was slow. <paramref name="SqlState"/> is null if it succeeded.</summary>
internal sealed record SlowExecution(DateTimeOffset At, string Node, int ProcessId, uint UserOid, string User, long QueryId, string Query,
    string? Parameters, double Milliseconds, long Rows, long RowsRead, string? SqlState, string? Database);

/// <summary>What was collected from the nodes, with one sentence for each part of the cluster that is missing from it.</summary>
internal sealed record Collected<T>(T Value, List<string> Warnings);

[JsonSourceGenerationOptions(DefaultIgnoreCondition = JsonIgnoreCondition.WhenWritingDefault)]
[JsonSerializable(typeof(MonitorRequest))]
[JsonSerializable(typeof(MonitorAnswer))]
internal sealed partial class MonitorJson : JsonSerializerContext;
