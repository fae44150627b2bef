using ShardForge.Sql.Types;

namespace ShardForge.Sql.PgCatalog;

/// <summary>The replication slot that a session uses, and its row of <c>pg_stat_replication</c>. Zero is an unknown position.</summary>
internal sealed record SlotActivity(string Name)
{
    /// <summary><c>catchup</c> or <c>streaming</c>, or null if the session does not stream.</summary>
    public string? State { get; init; }

    public ulong Sent { get; init; }

    public ulong Written { get; init; }

    public ulong Flushed { get; init; }

    public ulong Applied { get; init; }

    /// <summary>When the consumer's last report has arrived, in microseconds since 2000-01-01 UTC.</summary>
    public long? RepliedAt { get; init; }

    /// <summary>Formats a position as a <c>pg_lsn</c>.</summary>
    public static string Show(Timestamp position) =>
        SqlTypes.Lsn.Format.Format(Cell.Number((long)position.Value), EvaluationContext.Default);
}
