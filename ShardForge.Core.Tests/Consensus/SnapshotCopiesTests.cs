using NUnit.Framework;
using ShardForge.Consensus.Snapshots;
using ShardForge.Testing;

namespace ShardForge.Tests.Consensus;

public sealed class SnapshotCopiesTests
{
    [Test]
    public async Task A_copy_that_cannot_be_deleted_keeps_its_slot_and_is_retried()
    {
        FaultyFileSystem disk = new();
        disk.CreateDirectory("/tmp/a");
        using SnapshotFileThread files = new(disk);
        OutgoingSnapshots copies = new(files);
        copies.Begin("/tmp/a");
        disk.FailWhen(static operation => operation.Kind == FileOperationKind.Delete);
        await copies.EndAsync("/tmp/a");
        Assert.That((copies.Count, disk.DirectoryExists("/tmp/a")), Is.EqualTo((1, true)));
        await copies.DeleteEndedAsync();
        Assert.That((copies.Count, disk.DirectoryExists("/tmp/a")), Is.EqualTo((0, false)));
    }

    [Test]
    public async Task The_number_of_snapshot_copies_is_bounded()
    {
        using SnapshotFileThread files = new(new FaultyFileSystem());
        OutgoingSnapshots copies = new(files);
        for (int i = 0; i < OutgoingSnapshots.CountMax; i++)
            copies.Begin($"/tmp/{i}");
        Assert.That(() => copies.Begin("/tmp/more"), Throws.InstanceOf<OverloadedException>());
        await copies.EndAsync("/tmp/3");
        copies.Begin("/tmp/more");
    }
}
