using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Consensus.NodeLog;
using ShardForge.Testing;

namespace ShardForge.Tests.Consensus.NodeLog;

/// <summary>Tests how a node's directories are created, locked, closed and emptied.</summary>
public sealed class DirectoryLifeTests
{
    private FaultyFileSystem _files = new();

    [SetUp]
    public void Begin() => _files = new() { KeepsLog = true };

    [Test]
    public void Creation_fsyncs_the_parent_of_each_new_directory_and_takes_them_back_if_that_fails()
    {
        _files.CreateDirectory("/a");
        _files.FailWhen(static operation => operation.ToString() == "flush-directory a");
        Assert.That(() => DurableDirectory.Create(_files, "/a/b/c"), Throws.InstanceOf<IOException>());
        Assert.That(_files.ListDirectories("/a"), Is.Empty);
        _files.TakeLog();

        DurableDirectory.Create(_files, "/a/b/c");
        Assert.That(TakeFlushed(), Is.EquivalentTo(["a", "b"]));
        DurableDirectory.Create(_files, "/a/b/c");
        Assert.That(TakeFlushed(), Is.SupersetOf(["a", "b"]), "an empty one may be from a killed process");
        DurableDirectory.Create(_files, "/a/b");
        Assert.That(TakeFlushed(), Is.Empty);
        _files.FailWhen(static operation => operation.Kind == FileOperationKind.FlushDirectory, FileFault.Denied);
        Assert.DoesNotThrow(() => DurableDirectory.Create(_files, "/a/b/c"), "a parent may be unreadable");
    }

    [Test]
    public void Undoing_the_filling_of_a_directory_keeps_it_only_if_it_existed([Values] bool existed)
    {
        Touch("x", "y", "one/x", "two/x");

        DurableDirectory.Undo(_files, "/data", existed);

        Assert.That(_files.DirectoryExists("/data"), Is.EqualTo(existed));
        Assert.That(_files.ListFiles("/data").Concat(_files.ListDirectories("/data")), Is.Empty);
    }

    [Test]
    public void Undoing_a_lock_removes_only_what_it_created()
    {
        Touch("old/LOCK");
        DirectoryLock fresh = DirectoryLock.Take(_files, "/data/a/b/c", "x"), old = DirectoryLock.Take(_files, "/data/old", "x");
        Touch("a/notes");

        fresh.Undo();
        old.Undo();

        Assert.That(_files.ListDirectories("/data/a"), Is.Empty);
        Assert.That(_files.FileExists("/data/a/notes") && _files.FileExists("/data/old/LOCK"));
        using DirectoryLock again = DirectoryLock.Take(_files, "/data/old", "x");
        _files.TakeLog();
        again.Keep();
        Assert.That(TakeFlushed(), Does.Contain("data"), "a directory with nothing but a lock may not be durable yet");
    }

    [Test]
    public void Deleting_a_node_s_data_durably_removes_all_its_files_and_no_others()
    {
        string[] inTheWay =
        [
            "reserve", "Events", "topology.new", "peer-runs", "shards/r1/x", "shards/r20/x", "tmp/snapshot-1-2/x", "tmp/copy-r3/x",
            $"tmp/verify-r3-{Guid.Empty:N}/x", "tmp/sql-1.rows", "tmp/feed-r1-0.changes", "tmp/cold-cache",
        ];
        string[] log = ["log/0000000000000001.seg", "log/0000000000000002.free", "log/0000000000000003.new", "log/end", "log/end.new"];
        string[] others = ["events.txt", "shards/r0/x", "shards/r1.bak/x", "tmp/snapshot-1/x", "tmp/sql-1.rows.bak", "log/1.seg"];
        Touch([.. log, .. others]);
        foreach (string name in inTheWay)
        {
            Assert.That(NodeFiles.FindInTheWay(_files, "/data"), Is.Null, name);
            Touch(name);
            Assert.That(NodeFiles.FindInTheWay(_files, "/data"), Is.Not.Null, name);
            NodeFiles.DeleteData(_files, "/data");
        }

        Touch([.. inTheWay, .. log]);
        _files.TakeLog();
        NodeFiles.DeleteData(_files, "/data");

        Assert.That(TakeFlushed(), Is.EquivalentTo(["data", "log", "shards", "tmp"]));
        Assert.That(inTheWay.Concat(log).Concat(others).Where(name => _files.FileExists("/data/" + name)), Is.EqualTo(others));
    }

    [Test]
    public async Task A_directory_stays_locked_until_its_log_has_stopped([Values] bool kills)
    {
        await using DataDirectory directory = await OpenAsync();
        using HeldFileOperation fsync = new(_files, FileOperationKind.Flush);
        Task creating = directory.Log.CreateReplicaAsync(new(1), default, default).AsTask();
        await fsync.ReachedAsync();

        Task stopping = kills ? directory.KillAsync().AsTask() : directory.DisposeAsync().AsTask();

        Assert.That(DirectoryLock.TryTake(_files, "/data", "DataDirectory"), Is.Null);
        await fsync.ReleaseAwaitedByAsync(creating, stopping);
        DirectoryLock.Take(_files, "/data", "DataDirectory").Dispose();
    }

    [Test]
    public async Task Reopening_the_log_waits_for_the_old_one_and_refuses_a_log_that_is_gone()
    {
        await using DataDirectory directory = await OpenAsync();
        IReplicaLog log = await directory.Log.CreateReplicaAsync(new(1), default, default);
        using HeldFileOperation write = new(_files, FileOperationKind.Write);
        Task voting = log.SetHardStateAsync(new(2), new(1)).AsTask();
        await write.ReachedAsync();

        // The directory was new at its open, but its log may have replicas by now.
        await write.ReleaseAwaitedByAsync(voting, directory.ReopenLogAsync());

        Assert.That(directory.Log.Replicas.Single().Term.Value, Is.EqualTo(2));
        await directory.Log.KillAsync();
        _files.DeleteDirectory("/data/log");
        await Assert.ThrowsAsync<CorruptionException>(directory.ReopenLogAsync);
    }

    [Test]
    public void The_identity_keeps_its_flags_and_longest_names_and_a_longer_name_leaves_it_as_it_was()
    {
        _files.CreateDirectory("/data");
        string name = new('é', 512);
        NodeIdentity identity = new() { NodeId = name, ClusterName = name, Engine = name, InstanceId = Guid.NewGuid(), OpenCount = 3 };
        foreach (NodeIdentity each in (NodeIdentity[])[identity with { HasOtherDisks = true }, identity with { IsEncrypted = true }])
        {
            each.Write(_files, "/data");
            Assert.Throws<ConfigurationException>(() => (each with { NodeId = name + "x" }).Write(_files, "/data"));
            Assert.That(NodeIdentity.Read(_files, "/data"), Is.EqualTo(each));
        }
    }

    private Task<DataDirectory> OpenAsync() => DataDirectory.OpenAsync(
        _files, "/data", "n1", "c", "Lsm", new() { FirstSegmentBytes = 64 * 1024, IdleDelay = Timeout.InfiniteTimeSpan });

    private string[] TakeFlushed() =>
        [.. _files.TakeLog().Select(static line => line.Split(' ')).Where(static line => line[0] == "flush-directory")
            .Select(static line => line[1])];

    private void Touch(params string[] names)
    {
        foreach (string path in names.Select(static name => "/data/" + name))
        {
            _files.CreateDirectory(Path.GetDirectoryName(path)!);
            DurableFile.Write(_files, path, [1]);
        }
    }
}
