namespace ShardForge.Tests.Simulation;

/// <summary>Clients that run in every process of the application, and the checks of what they saw.</summary>
/// <remarks>
/// One instance serves the whole run, and needs no locks. A killed client never returns from its call, so record a write as unknown before
/// you make it. Never await a task that another process completes. Call <see cref="Report.Fail"/> for whatever must not happen.
/// </remarks>
internal abstract class Workload
{
    /// <summary>Each workload's name for <c>--workloads</c>, and how likely a seed is to choose it.</summary>
    public static IReadOnlyList<(string Name, int Weight, Func<Dice, Workload> Create)> All { get; } =
    [
        ("versions", 9, static dice => new VersionWorkload(dice)),
        ("registers", 2, static _ => new RegisterWorkload()),
        ("counters", 1, static _ => new CounterWorkload()),
        ("lists", 2, static dice => new ListWorkload(dice)),
        ("ledger", 4, static dice => new LedgerWorkload(dice)),
        ("locks", 4, static dice => new LockWorkload(dice)),
        ("transfers", 2, static _ => new TransferWorkload()),
        ("orders", 2, static _ => new OrderWorkload()),
        ("families", 2, static dice => new FamilyWorkload(dice)),
        ("vectors", 1, static dice => new VectorWorkload(dice)),
        ("sequence", 1, static _ => new SequenceWorkload()),
        ("leader", 1, static _ => new LeaderWorkload()),
        ("backup", 1, static _ => new BackupWorkload()),
        ("slot", 1, static _ => new SlotWorkload()),
    ];

    /// <summary>Each process gets one client for each role, which takes this step again and again.</summary>
    public abstract IEnumerable<Func<Client, Task>> Roles { get; }

    /// <summary>Runs once, before the first fault.</summary>
    public virtual Task PrepareAsync(ShardForgeCluster db, ISqlSession sql) => Task.CompletedTask;

    /// <summary>Checks what is recorded so far, without a call, so that a run which has gone wrong ends early.</summary>
    public virtual void CheckSoFar()
    {
    }

    /// <summary>
    /// Runs after the last repair, when all clients have ended. It is repeated if it meets an error that a fault explains.
    /// </summary>
    public abstract Task CheckAsync(ShardForgeCluster db, ISqlSession sql);
}

/// <summary>What a client knows about its call.</summary>
internal enum Outcome
{
    Unknown,
    Done,

    /// <summary>The client was told that nothing was written.</summary>
    NotDone,
}
