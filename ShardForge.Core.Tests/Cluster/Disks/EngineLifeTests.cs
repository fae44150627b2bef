using System.Runtime.CompilerServices;
using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Node;
using ShardForge.Replication;
using ShardForge.Replication.Apply;
using ShardForge.Replication.Splits;
using ShardForge.Storage;
using ShardForge.Testing;
using ShardForge.Tests.Consensus.NodeLog;
using static ShardForge.Tests.Cluster.HealthWaits;

namespace ShardForge.Tests.Cluster.Disks;

/// <summary>A node waits for the engines and files of its replicas when it opens, splits, checks and closes them.</summary>
public sealed class EngineLifeTests
{
    private static readonly RaftMember s_child = new(new(900), "child");

    [Category("Slow")]
    [Test]
    public async Task No_engine_stays_open_after_a_start_in_which_any_look_at_the_directory_of_a_replica_fails()
    {
        FaultyFileSystem files = new();
        SlowEngines engines = new(StorageEngines.Lsm());
        ShardForgeConfig config = NodeParts.Config with { StorageEngine = engines };
        string directory;
        await using (ShardForgeCluster node = await NodeParts.OpenAsync(files, config))
        {
            await node.FillAsync();
            directory = node.Replica(1).Options.Directory!;
        }

        engines.Before = static (_, step) => step == "close" ? Task.Delay(50) : Task.CompletedTask;
        int refused = 0;
        for (int failing = 1, seen = 1; seen >= failing - 1; failing++)
        {
            seen = 0;
            files.BeforeOperation = operation =>
            {
                if (operation.Path == directory && Interlocked.Increment(ref seen) == failing)
                    throw new IOException("Input/output error");
            };
            try
            {
                await using ShardForgeCluster node = await NodeParts.OpenAsync(files, config);
                files.BeforeOperation = null;
            }
            catch (Exception error) when (error is IOException or ShardForgeException)
            {
                refused++;
            }

            Assert.That(engines.Open, Is.Empty, $"operation {failing}");
        }

        Assert.That(refused, Is.Positive);
        await using ShardForgeCluster again = await NodeParts.OpenAsync(files, config);
        await again.CheckFilledAsync();
    }

    [Test]
    public async Task An_engine_that_fails_to_close_is_logged_and_the_directory_is_released()
    {
        FaultyFileSystem files = new();
        using TestLog log = new();
        SlowEngines engines = new(StorageEngines.Lsm());
        ShardForgeConfig config = NodeParts.Config with { StorageEngine = engines, LoggerFactory = log, ShardCount = 2 };
        await using (ShardForgeCluster node = await NodeParts.OpenAsync(files, config))
        {
            await node.FillAsync();
            engines.Before = static (_, step) => step == "close" ? FailLateAsync() : Task.CompletedTask;
        }

        engines.Before = null;
        Assert.That(engines.Open, Is.Empty);
        Assert.That(log.With("could not shut down shard"), Has.Count.EqualTo(2).And.All.Contains("The engine has failed."));
        await using ShardForgeCluster again = await NodeParts.OpenAsync(files, config);
        await again.CheckFilledAsync();
    }

    [Test]
    public async Task R40_A_child_in_memory_whose_copy_fails_gets_no_log_and_its_engine_is_closed()
    {
        SlowEngines engines = new(StorageEngines.Sqlite());
        await using ShardForgeCluster node = await OpenInMemoryAsync(engines);
        SplitChildren children = await StopLoopsAsync(node);
        engines.Before = static (_, step) => step == "write" ? FailLateAsync() : Task.Delay(30);

        await Assert.ThatAsync(() => CreateChildAsync(node, children), Throws.InstanceOf<IOException>());
        Assert.That(engines.Open, Has.Length.EqualTo(1));
        Assert.That((children.IsNew(s_child.Replica), node.Core().Directory.Log.WasCreated(s_child.Replica)), Is.EqualTo((false, false)));
        await node.Node.KillAsync();
    }

    [Test]
    public async Task R40_The_engine_of_a_child_in_memory_that_was_never_opened_is_closed_at_the_end()
    {
        SlowEngines engines = new(StorageEngines.Sqlite());
        await using ShardForgeCluster node = await OpenInMemoryAsync(engines);
        SplitChildren children = await StopLoopsAsync(node);
        engines.Before = static (_, _) => Task.Delay(30);

        await CreateChildAsync(node, children);
        Assert.That((children.IsNew(s_child.Replica), engines.Open.Length), Is.EqualTo((true, 2)));
        await children.CloseAsync();
        Assert.That((children.IsNew(s_child.Replica), engines.Open.Length), Is.EqualTo((false, 1)));
        await node.Node.KillAsync();
    }

    [Test]
    public async Task A_verification_that_finds_no_error_has_cleared_earlier_damage_when_it_returns()
    {
        SlowEngines engines = new(StorageEngines.Lsm());
        await using ShardForgeCluster node = await NodeParts.OpenAsync(new(), NodeParts.Config with { StorageEngine = engines });
        await node.FillAsync();
        EngineHandle engine = node.Replica(1).Handle;
        engine.NoteReadError(new CorruptionException("table", 0, "a read has gone wrong."));
        engines.Before = static (_, step) => step == "scrub" ? Task.Delay(100) : Task.CompletedTask;

        Assert.That((await node.Admin.VerifyAsync()).IsIntact);
        Assert.That(engine.Damage, Is.Null);
    }

    [Category("Slow")]
    [Test]
    public async Task A_scrub_ends_only_when_a_corrupt_image_of_the_metadata_is_durable_again()
    {
        FaultyFileSystem files = new();
        await using ShardForgeCluster node = await NodeParts.OpenAsync(files, NodeParts.Config);
        await node.FillAsync();
        await node.Node.Metadata.Replica!.FlushAsync();
        string directory = Path.GetFullPath(node.Node.Metadata.Replica.GetGenerationDirectory(1));
        files.Flip(Path.Combine(directory, "meta"), -1);

        using HeldFileOperation held = new(files, FileOperationKind.FlushDirectory, directory);
        await held.ReleaseAwaitedByAsync(Task.Run(node.ScrubAsync));
        Assert.DoesNotThrow(node.Node.Metadata.Replica.CheckImage);
    }

    private static async Task FailLateAsync()
    {
        await Task.Delay(30);
        throw new IOException("The engine has failed.");
    }

    private static Task<ShardForgeCluster> OpenInMemoryAsync(SlowEngines engines) => ShardForgeCluster.OpenAsync(
        new() { Durable = false, ShardCount = 1, StorageEngine = engines, OperationTimeout = Patience, LocalAdministration = false });

    // With its loops running, the node would open the child by itself.
    private static async Task<SplitChildren> StopLoopsAsync(ShardForgeCluster node)
    {
        await node.FillAsync();
        await node.Core().CancelAsync();
        await BringUpOf(node.Node).WaitForEndAsync().WaitAsync(Patience);
        HostingSignal signal = new();
        return new(node.Core(), new(node.Core(), signal), node.Node.Folders, signal);
    }

    private static async Task CreateChildAsync(ShardForgeCluster node, SplitChildren children)
    {
        ShardReplica parent = node.Replica(1);
        SlotRange slots = node.Node.ClusterState.FindShard(parent.Shard)!.Slots;
        RaftMember own = s_child with { NodeId = node.NodeId };
        SplitSpec split = new(new(2), parent.AppliedShape.Epoch, new(slots.Last), own.Replica, [own]);
        await children.CreateAsync(parent, split, slots, own, parent.AppliedIndex, parent.Status.Term, default);
    }

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_bringUp")]
    private static extern ref BringUp BringUpOf(NodeRuntime node);
}
