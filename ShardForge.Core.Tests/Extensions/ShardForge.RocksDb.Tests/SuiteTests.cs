using ShardForge.RocksDb;
using ShardForge.Storage;
using ShardForge.Tests.Backup;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Processes;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Tests.Storage.Lsm;

namespace ShardForge.Tests.RocksDbEngine;

/// <summary>Runs the main project's tests of crashes, splits, backups and SQL histories on RocksDB.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class SuiteTests
{
    private const string Name = "rocksdb";

    private static readonly IStorageEngineFactory s_engine = RocksDbEngines.RocksDb();
    private static readonly AddOnEngine s_inProcess = new(Name, Path.ChangeExtension(typeof(SuiteTests).Assembly.Location, ".deps.json"));
    private static readonly SplitTests s_splits = new() { Engine = s_engine };
    private static readonly BackupTests s_backups = new() { Engine = s_engine };

    private static bool IsLong => Environment.GetEnvironmentVariable("SHARDFORGE_LONG") == "1";

    private static int[] NodeCounts => IsLong ? [1, 3] : [1];

    /// <summary>The seed chooses the isolation level: 2 is SERIALIZABLE, 3 is READ COMMITTED and 1 is REPEATABLE READ.</summary>
    private static int[] HistorySeeds => IsLong ? [1, 2, 3] : [2];

    private static IEnumerable<TestCaseData> Splits() =>
    [
        Case("during writes", () => s_splits.A_shard_splits_during_writes_without_losing_an_acknowledged_write(Name)),
        Case("all nodes killed", () => s_splits.Both_halves_of_a_split_recover_after_all_nodes_were_killed(Name)),
        Case("automatically", () => s_splits.An_oversized_shard_splits_automatically(Name)),
        Case("no directory", () => s_splits.An_in_memory_node_also_splits_shards(Name)),
        Case("open scan", () => s_splits.An_open_scan_continues_over_both_halves_at_its_snapshot(reverse: true)),
        Case("open watch", s_splits.An_open_watch_sees_every_change_once_and_in_order),
        Case("node was down", () => s_splits.A_node_that_was_down_during_the_split_receives_the_new_shard_on_restart(replays: false)),
        Case("nodes join", s_splits.A_node_that_joins_after_a_split_gets_replicas_of_both_halves),
        Case("power cut", () => s_splits.A_split_survives_a_power_cut_at_any_point(seed: 1)),
    ];

    private static IEnumerable<TestCaseData> Backups() =>
    [
        Case("into another engine", s_backups.A_backup_restores_into_a_cluster_with_different_shards_nodes_and_engine),
        Case("incremental", s_backups.Incremental_backups_carry_deletes_and_expiry_and_equal_a_full_backup),
        Case("point in time", s_backups.The_archive_allows_point_in_time_recovery_to_any_time_since_the_last_backup),
        Case("non-empty range", s_backups.A_restore_leaves_a_non_empty_range_unchanged),
    ];

    [TestCaseSource(nameof(Splits))]
    public Task Shards_split(Func<Task> test) => test();

    [TestCaseSource(nameof(Backups))]
    public Task Backups_restore(Func<Task> test) => test();

    [TestCaseSource(nameof(HistorySeeds))]
    public Task SQL_histories_hold_under_kills_splits_and_schema_changes(int seed) =>
        new HistoryTests { Engine = s_engine }.Histories_hold_under_kills_splits_and_schema_changes(seed);

    [Test]
    public Task A_cluster_goes_from_the_default_engine_to_RocksDB_and_back_while_clients_write() =>
        MixedEngineTests.ChangeEnginesAsync(s_engine, StorageEngines.Lsm());

    [Test]
    public async Task A_killed_engine_leaves_a_prefix_that_includes_all_acknowledged_writes([Values] bool hasLog)
    {
        using LsmKillTests tests = new() { Engine = s_inProcess, HasLog = hasLog };
        await tests.A_killed_process_leaves_a_prefix_that_includes_all_acknowledged_writes(LsmCompactionStyle.Leveled);
    }

    [TestCaseSource(nameof(NodeCounts))]
    [NonParallelizable]
    public async Task Killed_nodes_keep_every_acknowledged_write(int nodes)
    {
        using KilledProcessTests tests = new() { Engine = s_inProcess };
        await (nodes == 1
            ? tests.A_single_node_killed_during_writes_keeps_every_acknowledged_write()
            : tests.Nodes_killed_one_at_a_time_in_the_middle_of_writes_lose_no_acknowledged_write());
    }

    private static TestCaseData Case(string name, Func<Task> test) => new TestCaseData(test).SetArgDisplayNames(name);
}
