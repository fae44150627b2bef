using System.Text.Json.Serialization;
using ShardForge.Sql.Rows.Feed;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.PgCatalog;

/// <summary>A row of <c>pg_stat_activity</c>. Times are microseconds since 2000-01-01 UTC.</summary>
internal sealed record ClientReport(int ProcessId, string User, string Database, string Application)
{
    /// <summary>The node to which the client is connected, or null for this node.</summary>
    [JsonIgnore]
    public string? Node { get; init; }

    /// <summary>The role that logged in. A node of an older version reports only its name.</summary>
    public uint? UserOid { get; init; }

    public DatabaseId DatabaseId { get; init; }

    /// <summary>The ids of the snapshots that the open transaction has exported, or null.</summary>
    public string[]? Snapshots { get; init; }

    /// <summary>The Unix time in seconds from which the session holds history back, or null if it holds none.</summary>
    public long? HistoryFrom { get; init; }

    public string? Address { get; init; }

    public int? Port { get; init; }

    public long? ConnectedAt { get; init; }

    public long? TransactionAt { get; init; }

    public long? QueryAt { get; init; }

    public long? StateAt { get; init; }

    public string? State { get; init; }

    /// <summary>Whether the statement waits for admission.</summary>
    public bool IsQueued { get; init; }

    public string? Query { get; init; }

    public SlotActivity? Slot { get; init; }

    /// <summary>Whether the session keeps others from a replication slot. A temporary one is its creator's for good.</summary>
    public bool Uses(ReplicationSlot slot) => ProcessId == slot.User && (slot.IsTemporary || Slot?.Name == slot.Name);
}
