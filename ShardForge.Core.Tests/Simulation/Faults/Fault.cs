namespace ShardForge.Tests.Simulation;

/// <summary>Who causes a fault. The faults of different lanes overlap.</summary>
internal enum Lane
{
    /// <summary>Machines, disks, clocks, the network and the application. Up to three of these faults overlap.</summary>
    Environment,

    /// <summary>Faults that are in force for as long as others begin, and strike the code that those make run.</summary>
    Standing,

    /// <summary>Commands that no client may notice.</summary>
    Administrator,

    /// <summary>Deployments, mistakes, and whatever destroys a copy of some data, one at a time.</summary>
    Operator,

    /// <summary>Faults that strike a healthy cluster after all others, and are not repaired until it has served in spite of them.</summary>
    Lasting,

    /// <summary>Silent changes of a node's data, which strike when the workloads have ended and are checked.</summary>
    Decay,

    /// <summary>Faults that are never repaired, and so strike after all checks.</summary>
    Final,
}

/// <summary>A kind of fault.</summary>
/// <param name="Name">Its name for <c>--faults</c>.</param>
/// <param name="Lane">Who causes it.</param>
/// <param name="Weight">How likely a seed is to choose it, or zero if it comes along in another way.</param>
/// <param name="StrikeAsync">Causes the fault, and ends when it is repaired. It runs in the director's process.</param>
internal sealed record Fault(string Name, Lane Lane, int Weight, Func<Nemesis, Task> StrikeAsync)
{
    public static IReadOnlyList<Fault> All { get; } =
    [
        new("pause", Lane.Environment, 8, MachineFaults.PauseAsync),
        new("freeze", Lane.Environment, 1, MachineFaults.FreezeAsync),
        new("ill-timed", Lane.Environment, 3, MachineFaults.PauseBeforeCommandAsync),
        new("pause-all", Lane.Environment, 2, MachineFaults.PauseAllAsync),
        new("stall", Lane.Environment, 5, MachineFaults.StallAsync),
        new("crash", Lane.Environment, 4, MachineFaults.CrashAsync),
        new("half-step", Lane.Environment, 4, MachineFaults.KillBeforeFsyncAsync),
        new("blackout", Lane.Environment, 1, MachineFaults.BlackOutAsync),
        new("clock", Lane.Environment, 1, MachineFaults.JumpClockAsync),
        new("slow-disk", Lane.Environment, 2, MachineFaults.SlowDiskAsync),
        new("full-disk", Lane.Environment, 1, MachineFaults.FillDiskAsync),
        new("failing-disk", Lane.Environment, 1, MachineFaults.FailDiskAsync),
        new("slow-snapshot", Lane.Environment, 2, SnapshotFaults.SlowAsync),
        new("store", Lane.Environment, 0, StorageFaults.FailStoresAsync),
        new("suspect", Lane.Environment, 3, Misjudgements.SuspectOwnersAsync),
        new("doubt", Lane.Environment, 4, Misjudgements.LoseAnswersAsync),
        new("refuse", Lane.Environment, 3, Misjudgements.RefuseEntriesAsync),
        new("forget", Lane.Environment, 2, Misjudgements.ForgetHistoryAsync),
        new("interrupt", Lane.Environment, 3, Interruptions.StrikeAsync),
        new("overload", Lane.Environment, 3, Overload.StrikeAsync),
        new("partition", Lane.Environment, 5, NetworkFaults.CutAsync),
        new("slow-link", Lane.Environment, 3, NetworkFaults.SlowAsync),
        new("connection", Lane.Environment, 3, NetworkFaults.BreakConnectionsAsync),
        new("detour", Lane.Environment, 5, NetworkFaults.DetourAsync),
        new("request", Lane.Environment, 4, NetworkFaults.FailRequestsAsync),
        new("rare-timeout", Lane.Standing, 1, RarePaths.TimeOutAsync),
        new("rare-stall", Lane.Standing, 1, RarePaths.StallAsync),
        new("neglect", Lane.Standing, 1, Neglect.StrikeAsync),
        new("transfer", Lane.Administrator, 3, Administrator.TransferLeadershipAsync),
        new("split", Lane.Administrator, 2, Administrator.SplitAsync),
        new(Hotspots.Name, Lane.Administrator, 0, Hotspots.StrikeAsync),
        new("compact", Lane.Administrator, 1, Administrator.CompactAsync),
        new("purge", Lane.Administrator, 1, Purges.StartAsync),
        new("check", Lane.Administrator, 1, Administrator.CheckAsync),
        new("inspect", Lane.Administrator, 2, Administrator.InspectAsync),
        new("tune", Lane.Administrator, 1, Administrator.ChangeSettingAsync),
        new("finish", Lane.Administrator, 0, Administrator.FinishUpgradeAsync),
        new("move", Lane.Administrator, 2, Administrator.MoveDatabaseAsync),
        new("restart", Lane.Operator, 5, Operator.RestartAsync),
        new("stop-all", Lane.Operator, 6, Operator.StopAllAsync),
        new("scale", Lane.Operator, 3, Operator.ScaleAsync),
        new("placement", Lane.Operator, 4, Placement.StrikeAsync),
        new("replace", Lane.Operator, 3, Operator.ReplaceDiskAsync),
        new("disaster", Lane.Operator, 0, Disasters.StrikeAsync),
        new("lost-disk", Lane.Operator, 0, StorageFaults.LoseShardDirectoryAsync),
        new("second-process", Lane.Operator, 0, StorageFaults.ReplaceProcessAsync),
        new("corrupt-log", Lane.Operator, 2, StorageFaults.CorruptLogAsync),
        new("corrupt-file", Lane.Operator, 2, MachineFaults.CorruptFileAsync),
        new("no-volume", Lane.Operator, 1, Mistakes.StartWithoutVolumeAsync),
        new("old-copy", Lane.Operator, 1, Mistakes.StartOldCopyAsync),
        new("refused-copy", Lane.Operator, 2, Mistakes.RestartRefusedCopyAsync),
        new("go-back", Lane.Operator, 2, Mistakes.GoBackTogetherAsync),
        new("restore", Lane.Operator, 3, Mistakes.RestoreAfterOutageAsync),
        new("swap", Lane.Operator, 1, Mistakes.SwapVolumesAsync),
        new("stranger", Lane.Operator, 1, Mistakes.StartStrangerAsync),
        new("old-settings", Lane.Operator, 1, Mistakes.StartWithOldSettingsAsync),
        new("stray", Lane.Operator, 1, Mistakes.RunStrayAsync),
        new("lost-node", Lane.Lasting, 2, LastingFaults.LoseNodeAsync),
        new("lost-shard", Lane.Lasting, 0, LastingFaults.LoseShardAsync),
        new("long-snapshot", Lane.Lasting, 1, SnapshotFaults.OutliveAsync),
        new("lost-link", Lane.Lasting, 1, LastingFaults.LoseLinkAsync),
        new("lost-target", Lane.Lasting, 1, LastingFaults.LoseTargetAsync),
        new("shutdown", Lane.Lasting, 1, Shutdown.StrikeAsync),
        new("stays-full", Lane.Lasting, 0, FullDisks.StrikeAsync),
        new("diverge", Lane.Decay, 1, Decay.DivergeAsync),
        new("corrupt-small", Lane.Decay, 1, Decay.CorruptSmallFileAsync),
        new("lost-for-good", Lane.Final, 0, LastingFaults.LoseShardsForGoodAsync),
    ];
}
