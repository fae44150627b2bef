using ShardForge.Storage;

namespace ShardForge.Node;

/// <summary>Divides a node's memory among its parts. <c>docs/memory.md</c> lists the shares.</summary>
/// <remarks>
/// A part gets its share of the budget or its default, whichever is less, unless the user chose its limit. Under
/// <see cref="ShardForgeConfig.MemoryBytes"/>, chosen limits come out of the budget first, and the other shares shrink to fit the rest.
/// A budget that was derived from the process's memory bounds only the defaults, so it never stops a node from opening.
/// </remarks>
internal sealed record MemoryBudget
{
    /// <summary>
    /// From this much process memory on, a node has no budget unless it is given one. It is what the GC takes of an 8 GiB container.
    /// </summary>
    private const long PlentyBytes = 6L * 1024 * 1024 * 1024;

    private const long PartBytesMin = 1024 * 1024;

    // The shares in percent. They add up to 100.
    private const int CacheShare = 20, WriteBufferShare = 20, StatementShare = 18, TransactionShare = 22, IndexBuildShare = 6,
        LinkShare = 6, ProposalShare = 4, PlanShare = 3, LogCacheShare = 1;

    /// <summary>Chosen limits are refused if they leave the other parts less than this fraction of their shares.</summary>
    private const double ScaleMin = 0.25;

    /// <summary>The budget in bytes, or null if the node has none.</summary>
    public long? Bytes { get; private init; }

    /// <summary>The node's settings, with the limits that follow from the budget.</summary>
    public required ShardForgeConfig Config { get; init; }

    public long TransactionBytes { get; private init; } = long.MaxValue;

    public long IndexBuildBytes { get; private init; } = long.MaxValue;

    public long PlanBytes { get; private init; } = long.MaxValue;

    public long LogCacheBytes { get; private init; } = long.MaxValue;

    /// <summary>The most memory of flushed write buffers that is kept for reuse. A lone busy shard's memtable fits into it.</summary>
    public long SpareBufferBytes => Bytes is null ? long.MaxValue : Config.StorageResources.WriteBufferBytes / 4;

    /// <summary>Computes the budget of a node.</summary>
    /// <param name="config">The validated settings.</param>
    /// <param name="processBytes">The memory that the process may use.</param>
    /// <exception cref="ConfigurationException">The chosen limits do not fit into the budget.</exception>
    public static MemoryBudget Of(ShardForgeConfig config, long processBytes)
    {
        if (config.MemoryBytes is null && processBytes is <= 0 or >= PlentyBytes)
            return new MemoryBudget { Config = config };
        long budget = config.MemoryBytes ?? (processBytes / 2);
        Limits limits = config.Limits;
        StorageResourceOptions storage = config.StorageResources;

        // A node that may get peers later is sized for a cluster of three.
        int peers = Math.Max(2, Math.Max(config.Members.Count, config.Role.List.Count) - 1);
        bool isCacheChosen = storage.IsChosen(nameof(storage.BlockCacheBytes));
        bool isBufferChosen = storage.IsChosen(nameof(storage.WriteBufferBytes));
        bool isAllChosen = limits.IsChosen(nameof(limits.AllStatementsBytesMax));
        bool isSessionChosen = limits.IsChosen(nameof(limits.StatementBytesMax));
        bool isProposalChosen = limits.IsChosen(nameof(limits.ProposalBytesMax));
        bool isLinkChosen = limits.IsChosen(nameof(limits.PeerQueueBytesMax));

        // A limit for one session or one transaction raises the share of all of them, if that share is too small for it.
        long session = isSessionChosen && !isAllChosen ? Math.Min(limits.StatementBytesMax, limits.AllStatementsBytesMax) : 0;
        long transaction = limits.IsChosen(nameof(limits.TransactionBytesMax)) ? 2L * limits.TransactionBytesMax : 0;
        (bool IsTaken, string Name, double Bytes, int Share)[] claims =
        [
            (isCacheChosen, "StorageResources.BlockCacheBytes", storage.BlockCacheBytes, CacheShare),
            (isBufferChosen, "StorageResources.WriteBufferBytes", storage.WriteBufferBytes, WriteBufferShare),
            (isAllChosen, "Limits.AllStatementsBytesMax", limits.AllStatementsBytesMax, StatementShare),
            (session > budget / 100 * StatementShare, "Limits.StatementBytesMax", session, StatementShare),
            (transaction > budget / 100 * TransactionShare, "twice Limits.TransactionBytesMax", transaction, TransactionShare),
            (isProposalChosen, "Limits.ProposalBytesMax", limits.ProposalBytesMax, ProposalShare),
            (isLinkChosen, $"Limits.PeerQueueBytesMax for {peers} peers", (double)peers * limits.PeerQueueBytesMax, LinkShare),
        ];
        double scale = config.MemoryBytes is null ? 1 : FindScale(budget, Array.FindAll(claims, static claim => claim.IsTaken));

        long statements = isAllChosen
            ? limits.AllStatementsBytesMax : Math.Max(session, Lower(limits.AllStatementsBytesMax, StatementShare));
        return new MemoryBudget
        {
            Bytes = budget,
            TransactionBytes = Math.Max(transaction, ShareOf(TransactionShare)),
            IndexBuildBytes = ShareOf(IndexBuildShare),
            PlanBytes = ShareOf(PlanShare),
            LogCacheBytes = ShareOf(LogCacheShare),
            Config = config with
            {
                StorageResources = storage with
                {
                    BlockCacheBytes = isCacheChosen ? storage.BlockCacheBytes : Lower(storage.BlockCacheBytes, CacheShare),
                    WriteBufferBytes = isBufferChosen ? storage.WriteBufferBytes : Lower(storage.WriteBufferBytes, WriteBufferShare),
                },
                Limits = limits with
                {
                    AllStatementsBytesMax = statements,
                    StatementBytesMax = isSessionChosen || isAllChosen
                        ? limits.StatementBytesMax : Math.Clamp(statements / 2, PartBytesMin, limits.StatementBytesMax),
                    ProposalBytesMax = isProposalChosen ? limits.ProposalBytesMax : Lower(limits.ProposalBytesMax, ProposalShare),
                    PeerQueueBytesMax = isLinkChosen
                        ? limits.PeerQueueBytesMax : Lower(limits.PeerQueueBytesMax, (double)LinkShare / peers),
                },
            },
        };

        long ShareOf(double percent) => Math.Max(PartBytesMin, (long)(budget * scale * percent / 100));

        long Lower(long defaultBytes, double percent) => Math.Min(defaultBytes, ShareOf(percent));
    }

    /// <summary>Returns the fraction of their shares that the chosen limits leave to the other parts.</summary>
    private static double FindScale(long budget, (bool IsTaken, string Name, double Bytes, int Share)[] claims)
    {
        double taken = claims.Sum(static claim => claim.Bytes);
        double others = budget / 100.0 * (100 - claims.Sum(static claim => claim.Share));
        if (budget - taken >= others * ScaleMin)
            return Math.Min(1, (budget - taken) / others);
        throw new ConfigurationException(nameof(ShardForgeConfig.MemoryBytes),
            $"MemoryBytes is {budget:N0}, and these limits do not fit into it: "
            + string.Join(", ", claims.Select(static claim => $"{claim.Name} ({claim.Bytes:N0})"))
            + $". The node's other parts need {others * ScaleMin:N0} bytes beside them. "
            + "Raise MemoryBytes, or lower or remove those limits. Nothing was opened or changed.");
    }
}
