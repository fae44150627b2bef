using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Consensus.NodeLog;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Consensus.NodeLog;

/// <summary>Tests the reserve file, and when it admits writes that use more space (R34).</summary>
public sealed class DiskReserveTests
{
    private const string ReservePath = "/data/reserve";
    private const int Bytes = 1536 * 1024, Margin = Bytes / 2, Page = 4096;

    private static readonly NodeLogOptions s_options = new() { FirstSegmentBytes = 64 * 1024, DiskReserveBytes = Bytes };

    [Test]
    [Category("Slow")]
    public async Task Writes_are_admitted_again_after_the_release_of_the_reserve_failed_once()
    {
        FaultyFileSystem files = new();
        files.CreateDirectory("/data");
        DurableFile.Write(files, "/data/reserve", [1]);
        using TestLog lines = new();
        await using DiskReserve reserve = new(files, "/data", 65_536, "n1", lines.CreateLogger("disk"));
        files.FailWhen(static operation => operation.Kind == FileOperationKind.FlushDirectory, FileFault.DiskFull);
        reserve.ReportFull();
        reserve.Start();

        await TestData.UntilAsync(() => reserve.HasRoom, "room on an empty disk");
    }

    [Test]
    public async Task The_extra_part_that_a_killed_node_has_left_is_given_back_on_a_tight_disk()
    {
        FaultyFileSystem files = new();
        files.CreateDirectory("/data");
        DurableFile.Write(files, ReservePath, new byte[3 * Bytes]);
        files.CapacityBytes -= files.GetFreeBytes("/data") - (Margin / 2);
        using TestLog lines = new();
        await using DiskReserve reserve = new(files, "/data", Bytes, "n1", lines.CreateLogger("disk"));

        reserve.Start();

        await TestData.UntilAsync(() => files.GetFreeBytes("/data") > 2 * Bytes && reserve.HasRoom, "the reserve has its usual size");
    }

    [Test]
    [Category("Slow")]
    public async Task Writes_are_admitted_again_only_with_the_whole_reserve_and_twice_the_margin([Values] bool isCopyOnWrite)
    {
        FaultyFileSystem files = new() { IsCopyOnWrite = isCopyOnWrite };
        files.CreateDirectory("/data");
        using TestLog lines = new();
        await using DiskReserve reserve = new(files, "/data", Bytes, "n1", lines.CreateLogger("disk"));
        int fullCount = 0;
        reserve.BecameFull += () => Interlocked.Increment(ref fullCount);
        void Leave(long free) => files.CapacityBytes -= files.GetFreeBytes("/data") - free;

        // The second measurement shows that the first one has been acted upon.
        async Task AssertRefusesBelowAsync(long limit)
        {
            foreach (long free in (long[])[limit - Page, limit - (2 * Page)])
            {
                Leave(free);
                await TestData.UntilAsync(() => reserve.Space?.FreeBytes == free, "a measurement");
            }

            Assert.That(reserve.HasRoom, Is.False);
        }

        Leave(0);
        reserve.ReportFull();
        reserve.Start();
        await AssertRefusesBelowAsync(Bytes + (2 * Margin));
        Assert.That(files.FileExists(ReservePath), Is.False);
        Leave(Bytes + (2 * Margin));
        await TestData.UntilAsync(() => reserve.HasRoom, "room");
        using (IFile file = files.Open(ReservePath, FileOpenMode.Read))
        {
            byte[] content = new byte[Bytes + 1];
            Assert.That(file.Read(content, 0), Is.EqualTo(Bytes));
            Assert.That(!isCopyOnWrite || content.AsSpan(Bytes - Page).ContainsAnyExcept((byte)0), "zeros would take no space");
        }

        await AssertRefusesBelowAsync(Margin);
        await AssertRefusesBelowAsync(2 * Margin);
        Assert.That(files.FileExists(ReservePath), "a disk that is only low keeps the reserve");
        Leave(2 * Margin);
        await TestData.UntilAsync(() => reserve.HasRoom, "room");
        await reserve.DisposeAsync();
        Assert.That((fullCount, lines.With("puts are refused").Count, lines.With("room again").Count), Is.EqualTo((2, 2, 2)));
    }

    [Test]
    public async Task A_report_during_the_rebuild_keeps_writes_refused_and_a_stop_waits_for_the_durable_release()
    {
        FaultyFileSystem files = new();
        files.CreateDirectory("/data");
        using TestLog lines = new();
        await using DiskReserve reserve = new(files, "/data", 16 * Page, "n1", lines.CreateLogger("disk"));
        using HeldFileOperation growth = new(files, FileOperationKind.Resize), release = new(files, FileOperationKind.FlushDirectory);
        reserve.ReportFull();
        reserve.Start();
        await growth.ReachedAsync();

        reserve.ReportFull();
        growth.Release();
        await release.ReachedAsync();

        Assert.That((reserve.HasRoom, files.FileExists(ReservePath)), Is.EqualTo((false, false)));
        await release.ReleaseAwaitedByAsync(reserve.DisposeAsync().AsTask());
    }

    [Test]
    public async Task An_open_on_a_full_disk_gives_up_the_reserve_and_fails_without_one()
    {
        FaultyFileSystem files = new();
        Task<DataDirectory> OpenAsync() => DataDirectory.OpenAsync(files, "/data", "n1", "c", "Lsm", s_options);
        void FailOnce() => files.FailWhen(static operation => operation.Path.EndsWith("node.new", StringComparison.Ordinal),
            FileFault.DiskFull);
        files.CapacityBytes = Bytes;
        FailOnce();
        Assert.That(OpenAsync, Throws.InstanceOf<IOException>());

        DurableFile.Write(files, ReservePath, [1]);
        FailOnce();
        await using DataDirectory directory = await OpenAsync();

        Assert.That((directory.HasRoom, files.FileExists(ReservePath)), Is.EqualTo((false, false)));
        Assert.That(NodeIdentity.Read(files, "/data"), Is.EqualTo(directory.Identity));
    }

    [Test]
    public async Task A_command_that_is_larger_than_the_free_space_is_refused_and_holds_up_no_later_one()
    {
        FaultyFileSystem files = new() { CapacityBytes = 4 * Bytes };
        await using DataDirectory directory = await DataDirectory.OpenAsync(files, "/data", "n1", "c", "Lsm", s_options);
        IReplicaLog log = await directory.Log.CreateReplicaAsync(new(1), new byte[] { 1 }, new byte[] { 1, 0, 0 });

        Assert.That(() => log.TryAppend(new(1), RaftEntryKind.Command, new byte[5 * Bytes], out _),
            Throws.TypeOf<OverloadedException>().With.Property("Reason").EqualTo(OverloadReason.DiskFull));

        Assert.That(log.TryAppend(new(1), RaftEntryKind.Command, new byte[100], out LogIndex later));
        await log.WaitDurableAsync(later);
    }

    [TestCase(Bytes + Margin - Page, false)]
    [TestCase(Bytes + Margin, true)]
    public async Task A_start_admits_writes_only_if_the_reserve_and_the_margin_fit(int capacity, bool hasRoom)
    {
        FaultyFileSystem files = new();
        files.CreateDirectory("/data");
        DurableFile.Write(files, ReservePath, new byte[Bytes / 2]);
        files.CapacityBytes = capacity;
        using TestLog lines = new();
        await using DiskReserve reserve = new(files, "/data", Bytes, "n1", lines.CreateLogger("disk"));

        reserve.Start();

        Assert.That(reserve.HasRoom, Is.EqualTo(hasRoom));
    }

    [Test]
    public async Task A_directory_stays_locked_until_its_reserve_has_stopped([Values] bool kills)
    {
        FaultyFileSystem files = new();
        await using DataDirectory directory = await DataDirectory.OpenAsync(
            files, "/data", "n1", "c", "Lsm", s_options with { DiskReserveBytes = 16 * Page });
        using HeldFileOperation look = new(files, FileOperationKind.Look, "reserve");
        directory.Reserve!.ReportFull();
        await look.ReachedAsync();

        Task stopping = kills ? directory.KillAsync().AsTask() : directory.DisposeAsync().AsTask();

        Assert.That(DirectoryLock.TryTake(files, "/data", "DataDirectory"), Is.Null);
        await look.ReleaseAwaitedByAsync(stopping);
    }
}
