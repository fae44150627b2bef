namespace ShardForge.Tests.Simulation;

/// <summary>Clients that run in every process of the application, and the checks of what they saw.</summary>
/// <remarks>
/// One instance serves the whole run, and needs no locks. A killed client never returns from its call, so record a write as unknown before
/// you make it. Never await a task that another process completes. Call <see cref="Report.Fail"/> for whatever must not happen.
/// </remarks>
internal abstract class Workload
{
    /// <summary>Each workload's name, how likely a seed is to choose it, and the faults that concern it most.</summary>
    public static IReadOnlyList<(string Name, int Weight, string[] Faults, Func<Dice, Workload> Create)> All { get; } =
    [
        ("versions", 9, ["suspect", "stall", "pause", "forget"], static dice => new VersionWorkload(dice)),
        ("registers", 3, ["detour", "pause"], static _ => new RegisterWorkload()),
        ("counters", 2, ["doubt", "crash"], static _ => new CounterWorkload()),
        ("lists", 2, ["suspect", "pause"], static dice => new ListWorkload(dice)),
        ("ledger", 4, ["pause", "freeze", "refuse"], static dice => new LedgerWorkload(dice)),
        ("locks", 5, ["doubt", "request"], static dice => new LockWorkload(dice)),
        ("key-locks", 1, ["detour", "transfer"], static dice => new KeyLockWorkload(dice)),
        ("transfers", 2, ["crash", "partition"], static dice => new TransferWorkload(dice)),
        ("tallies", 1, ["doubt", "interrupt"], static dice => new TallyWorkload(dice)),
        ("orders", 3, ["crash", "partition", "check"], static _ => new OrderWorkload()),
        ("families", 2, ["pause", "freeze"], static dice => new FamilyWorkload(dice)),
        ("baskets", 2, ["pause", "freeze", "split"], static dice => new BasketWorkload(dice)),
        ("ids", 1, ["pause", "split", "crash"], static dice => new IdWorkload(dice)),
        ("bookings", 1, ["pause", "partition"], static _ => new BookingWorkload()),
        ("freshness", 2, ["partition", "detour"], static _ => new FreshnessWorkload()),
        ("documents", 1, ["stall", "crash"], static dice => new DocumentWorkload(dice)),
        ("bulk", 2, ["freeze", "crash"], static dice => new BulkWorkload(dice)),
        ("expiry", 2, ["clock", "pause"], static _ => new ExpiryWorkload()),
        ("vectors", 1, ["crash"], static dice => new VectorWorkload(dice)),
        ("outbox", 1, ["freeze", "partition"], static _ => new OutboxWorkload()),
        ("sequence", 2, ["partition", "pause", "move"], static _ => new SequenceWorkload()),
        ("leader", 2, ["freeze"], static _ => new LeaderWorkload()),
        ("backup", 1, ["forget", "crash", "store"], static dice => new BackupWorkload(dice, archives: false)),
        ("archive", 2, ["crash", "store", "split"], static dice => new BackupWorkload(dice, archives: true)),
        ("schedule", 1, ["crash", "store"], static dice => new ScheduleWorkload(dice)),
        ("schemas", 5, ["crash", "check"], static dice => new SchemaWorkload(dice)),
        ("shelves", 2, ["compact", "crash", "split"], static dice => new ShelfWorkload(dice)),
        ("slot", 3, ["partition", "crash"], static dice => new SlotWorkload(dice)),
        ("jobs", 1, ["pause", "crash"], static _ => new JobWorkload()),
        ("sessions", 2, ["freeze", "partition"], static _ => new SessionWorkload()),
        ("ranges", 1, ["doubt", "split"], static _ => new RangeWorkload()),
        ("tenants", 1, ["crash", "interrupt"], static dice => new TenantWorkload(dice)),
        ("hosting", 2, ["freeze", "crash"], static dice => new HostingWorkload(dice)),
        ("edits", 2, ["split", "suspect"], static dice => new EditWorkload(dice)),
        ("loads", 3, ["crash", "split", "interrupt"], static dice => new LoadWorkload(dice)),
        ("catalog", 4, ["crash", "check"], static dice => new CatalogWorkload(dice)),
        ("scripts", 4, ["crash", "interrupt"], static dice => new ScriptWorkload(dice)),
        ("homes", 1, ["stall", "split"], static _ => new HomeWorkload()),
        ("engine", 0, [], static dice => new EngineWorkload(dice)),
        ("chains", 0, [], static dice => new ChainWorkload(dice)),
    ];

    /// <summary>Each process gets one client for each role, which takes this step again and again.</summary>
    public abstract IEnumerable<Func<Client, Task>> Roles { get; }

    /// <summary>Runs in the director's process, before the cluster starts.</summary>
    public virtual Task RunAloneAsync() => Task.CompletedTask;

    /// <summary>Runs once, before the first fault.</summary>
    public virtual Task PrepareAsync(ShardForgeCluster db, ISqlSession sql) => Task.CompletedTask;

    /// <summary>Checks what is recorded so far, without a call, so that a run which has gone wrong ends early.</summary>
    public virtual void CheckSoFar()
    {
    }

    /// <summary>Runs before <see cref="CheckAsync"/> and like it, but with a client whose sessions can reach every node.</summary>
    public virtual Task AfterFaultsAsync(Client client, ISqlSession sql) => Task.CompletedTask;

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
