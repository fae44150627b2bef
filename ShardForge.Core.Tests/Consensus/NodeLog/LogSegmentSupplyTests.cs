using ShardForge.Common;
using ShardForge.Consensus.NodeLog;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Consensus.NodeLog;

/// <summary>Tests how the files of segments are created, freed and recycled.</summary>
public sealed class LogSegmentSupplyTests
{
    private const int Small = 64 * 1024;

    private static readonly NodeLogOptions s_inline = new() { FirstSegmentBytes = Small, PreparesInBackground = false };

    private FaultyFileSystem _files = null!;
    private LogSegmentStore _store = null!;

    private string Names =>
        string.Join(' ', _files.ListFiles("/log").Order(StringComparer.Ordinal).Select(static path => Path.GetFileName(path)[15..]));

    [SetUp]
    public void Begin()
    {
        _files = new();
        _files.CreateDirectory("/log");
        _store = new(_files, "/log");
    }

    [Test]
    public void The_largest_freed_files_are_kept_and_one_is_recycled_only_after_its_rename_is_durable()
    {
        LogSegment[] segments = [Create(1, 2 * Small), Create(2), .. Enumerable.Range(3, 3).Select(number => Create(number, 2 * Small))];
        Array.ForEach(segments[..^1], _store.Free);
        _files.KeepsLog = true;

        _store.Free(segments[^1]);
        Create(6, 2 * Small).Dispose();

        Assert.That(_files.TakeLog().Select(static line => line.Replace("000000000000000", "", StringComparison.Ordinal)), Is.EqualTo(
        [
            "rename 5.seg 5.free", "flush-directory log", "delete 2.free", "open 1.free", "write 1.free 0+4096", "flush 1.free",
            "rename 1.free 6.seg", "flush-directory log",
        ]));
    }

    [Test]
    public void R263_files_from_before_a_renewal_are_deleted_instead_of_recycled()
    {
        _store.Free(Create(1));
        _store.RecycledFrom = 3;
        _files.KeepsLog = true;
        LogSegment second = Create(2), third = Create(3);
        Assert.That(_files.TakeLog(), Does.Contain("delete 0000000000000001.free"));

        _store.Free(second);
        Assert.That(Names, Is.EqualTo("3.seg"));
        _store.Free(third);
        Assert.That(Names, Is.EqualTo("3.free"));
    }

    [TestCase(0, "")]
    [TestCase(3, "1.free 2.free")]
    [TestCase(9, "3.free 4.free 5.free 6.free")]
    public void An_open_keeps_only_a_few_freed_files_whose_numbers_are_never_used_again(long keptBelow, string kept)
    {
        for (int number = 1; number <= 6; number++)
            DurableFile.Write(_files, $"/log/{number:D16}.free", [1]);
        _files.KeepsLog = true;

        _store.RemoveLeftovers(keptBelow);

        Assert.That((Names, _files.TakeLog()[^1]), Is.EqualTo((kept, "flush-directory log")));
    }

    [Test]
    public void R34_a_full_disk_gives_back_the_spare_files_is_reported_and_gets_a_small_segment()
    {
        Array.ForEach([Create(1), Create(2)], _store.Free);
        int reports = 0;
        using TestLog lines = new();
        using LogSegmentSupply supply = new(
            _store, s_inline with { DiskIsFull = () => reports++, Logger = lines.CreateLogger("log") }, null, static () => { });

        _files.FailWhen(static operation => operation.Kind == FileOperationKind.Resize, FileFault.DiskFull);
        supply.Want(Header(3, 4 * Small));
        Assert.That((Names, supply.IsDiskFull), Is.EqualTo(("", true)));
        _files.FailWhen(static operation => operation.Kind == FileOperationKind.Resize, FileFault.DiskFull);
        Assert.That(supply.TryTake(), Is.Null);
        using LogSegment? taken = supply.TryTake();

        Assert.That((taken!.Bytes, supply.IsDiskFull, supply.IsWanted, reports), Is.EqualTo(((long)Small, false, false, 2)));
        Assert.That((lines.With("disk is full").Count, lines.With("room again").Count), Is.EqualTo((1, 1)));
    }

    [TestCase(FileOperationKind.Rename)]
    [TestCase(FileOperationKind.FlushDirectory)]
    public async Task A_segment_that_cannot_be_freed_for_lack_of_space_is_retried_before_the_next(FileOperationKind failing)
    {
        LogSegment[] segments = [Create(1), Create(2)];
        using LogSegmentSupply supply = new(_store, new() { FullDiskRetryDelay = TimeSpan.FromMilliseconds(5) }, null, static () => { });
        _files.FailWhen(operation => operation.Kind == failing, FileFault.DiskFull);
        _files.KeepsLog = true;

        Array.ForEach(segments, supply.Free);
        await TestData.UntilAsync(() => Names == "1.free 2.free", "both to be freed");

        Assert.That(_files.TakeLog().TakeWhile(static line => !line.Contains("2.seg", StringComparison.Ordinal)).Last(),
            Is.EqualTo("flush-directory log"));
        Assert.That(supply.TryTake(), Is.Null, "the log goes on");
    }

    [Test]
    public void Any_other_error_stops_the_supply_and_leaves_no_gap_between_segments([Values] bool whileFreeing)
    {
        LogSegment[] segments = [Create(1), Create(2)];
        int changes = 0;
        using LogSegmentSupply supply = new(_store, s_inline, null, () => changes++);
        _files.FailWhen(static operation => operation.Kind is FileOperationKind.Rename or FileOperationKind.Open, FileFault.Denied);

        if (whileFreeing)
            Array.ForEach(segments, supply.Free);
        supply.Want(Header(3, Small));
        supply.FreeRest();

        Assert.That(supply.TryTake, Throws.TypeOf<IOException>().With.InnerException.TypeOf<UnauthorizedAccessException>());
        Assert.That((Names, changes > 0), Is.EqualTo(("1.seg 2.seg", true)));
        Array.ForEach(segments, static segment => segment.Dispose());
    }

    private static LogSegmentHeader Header(int number, int bytes) => new(Guid.Empty, number, bytes, 0, Small);

    private LogSegment Create(int number, int bytes = Small) => _store.Create(Header(number, bytes));
}
