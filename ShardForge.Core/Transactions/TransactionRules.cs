using ShardForge.Replication;

namespace ShardForge.Transactions;

#if RULE_SWITCHES
/// <summary>
/// Test switches for the protocol rules that coordinators and resolvers follow, like <see cref="Replication.ReplicationRules"/> for
/// leaders. All are on by default; a test turns one off to show the anomaly that it prevents. Compiled only with <c>RULE_SWITCHES</c>.
/// </summary>
internal sealed record TransactionRules
{
    public static TransactionRules All { get; } = new();

    /// <summary>R14: the commit timestamp is the largest minimum commit timestamp. If off, the primary's is used.</summary>
    public bool R14LargestM { get; init; } = true;

    /// <summary>R15: a commit is acknowledged once every prewrite is durable. If off, the primary's prewrite is enough.</summary>
    public bool R15WaitsForAll { get; init; } = true;

    /// <summary>R15: the decision is durable before any other lock is resolved. If off, the other locks are resolved first.</summary>
    public bool R15DecidesFirst { get; init; } = true;

    /// <summary>R16: reads over shards are validated.</summary>
    public bool R16Validates { get; init; } = true;

    /// <summary>R16: explicit locks are never inferred as committed.</summary>
    public bool R16RollsBackExplicit { get; init; } = true;

    /// <summary>R20: only the older transaction waits for a lock. If off, prewrites outside the primary's shard wait for anybody.</summary>
    public bool R20OldestWaits { get; init; } = true;

    /// <summary>R21: once an attempt is in doubt, only the primary's durable abort proves that nothing was written.</summary>
    public bool R21AsksPrimary { get; init; } = true;
}
#else
/// <summary>
/// The rules of coordinators and resolvers as constants, always on, for builds without switches. See <see cref="Replication.Rules"/>.
/// </summary>
internal static class Rules
{
    public const bool
        R14LargestM = true,
        R15WaitsForAll = true,
        R15DecidesFirst = true,
        R16Validates = true,
        R16RollsBackExplicit = true,
        R20OldestWaits = true,
        R21AsksPrimary = true;
}
#endif
