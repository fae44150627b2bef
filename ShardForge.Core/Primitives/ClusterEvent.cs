namespace ShardForge;

/// <summary>An entry of the cluster's event history.</summary>
public sealed record ClusterEvent
{
    /// <summary>When it happened.</summary>
    public required DateTimeOffset At { get; init; }

    /// <summary>
    /// <c>ddl</c>, <c>node</c>, <c>setting</c>, <c>backup</c>, <c>move</c> or <c>action</c>. Later versions may add other kinds.
    /// </summary>
    public required string Kind { get; init; }

    /// <summary>What happened, as a sentence. For DDL it is the statement, without passwords. It is cut after 2,048 characters.</summary>
    public required string Text { get; init; }

    /// <summary>The SQL role or the person who caused the event, or null if that is not known.</summary>
    public string? User { get; init; }

    /// <summary>For DDL, the database in which it ran. Otherwise null.</summary>
    public string? Database { get; init; }

    /// <summary>The node that carried out or noticed the event, or null if that is not known.</summary>
    public string? Node { get; init; }

    /// <summary>
    /// For DDL, the <see cref="Timestamp.Value"/> of its commit. A restore to any earlier timestamp does not contain the change.
    /// </summary>
    public ulong? CommitTimestamp { get; init; }
}
