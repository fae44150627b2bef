namespace ShardForge.Tests.Simulation;

/// <summary>The ways in which an application can use a cluster. All but the last run the orders of a <see cref="Shop"/>.</summary>
internal enum Way
{
    /// <summary>A database for each tenant, with sessions at its leader.</summary>
    Tenants,

    /// <summary>One database that is placed by tenant, with sessions at the tenant's leader.</summary>
    Placed,

    /// <summary>One database on the whole cluster with Entity Framework Core's usual keys, and sessions on any node.</summary>
    Unchanged,

    /// <summary>The same model in a colocated database.</summary>
    Colocated,

    /// <summary>A put and a get of keys, on any node.</summary>
    Keys,
}

/// <summary>A run that measures the work of each node, in place of the workloads and faults.</summary>
internal sealed record Benchmark
{
    public required Way Way { get; init; }

    /// <summary>The ways that are measured afterwards on the same cluster, because they would place its shards alike.</summary>
    public Way[] Then { get; init; } = [];

    public required int Nodes { get; init; }

    /// <summary>The nodes that the cluster has had under load before it shrinks to <see cref="Nodes"/>, or 0 for a new one.</summary>
    public int ShrunkFrom { get; init; }

    /// <summary>The shards of the new cluster, or null for the default.</summary>
    public int? Shards { get; init; }

    /// <summary>The seconds for which the shard map must stay the same under load before the measurement begins.</summary>
    public int Settle { get; init; }

    /// <summary>The seconds after which the run goes on although shards still move.</summary>
    public int SettleMax { get; init; } = 300;

    /// <summary>The orders that are measured, for each node. Four times as many calls on keys are.</summary>
    public int Orders { get; init; } = 96;

    /// <summary>The databases for each node of <see cref="Way.Tenants"/>.</summary>
    public int Databases { get; init; } = 6;

    /// <summary>The name of the one database of the other ways.</summary>
    public string Database { get; init; } = "shop";

    /// <summary>The orders that run at once, for each node. Four times as many calls on keys do.</summary>
    public int Clients { get; init; } = 8;

    /// <summary>The statement that creates the one database, or null for that of the way.</summary>
    public string? Create { get; init; }

    /// <summary>Statements that run in each database once its tables are filled, or null.</summary>
    public string? Alter { get; init; }

    /// <summary>How many of the types with the most instructions are listed.</summary>
    public int Profile { get; init; }

    public double[] Prices { get; init; } = [.. Cpu.UsualPrices];

    public int CallsOfNode => Clients * (Way == Way.Keys ? 4 : 1);

    public bool RunsAtLeader => Way is Way.Tenants or Way.Placed;

    /// <summary>Whether the way puts the same load on all slots.</summary>
    public static bool IsSpread(Way way) => way is Way.Placed or Way.Unchanged or Way.Keys;

    public override string ToString() => $"{string.Join(", ", Then.Prepend(Way))} on {Nodes} nodes";
}
