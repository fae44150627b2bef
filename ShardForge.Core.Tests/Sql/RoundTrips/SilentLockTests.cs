using ShardForge.Replication;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.RowLocks;

namespace ShardForge.Tests.Sql.RoundTrips;

/// <summary>The lock table's part in writes that it is not told of (R94), and in releases that come with a prewrite (R95).</summary>
[Spread]
public sealed class SilentLockTests
{
    private static readonly OperationId s_holder = new(1, 1), s_waiter = new(1, 2);
    private static readonly RowLockLevel s_update = new(RowLockMode.Update);

    [Test]
    public void R94_A_report_from_before_a_rollback_to_a_savepoint_does_not_mark_the_row_as_written([Values] bool rollsBack)
    {
        RowLockTable table = Create(Held(1));
        RowLockRequest insert = new()
        {
            Step = RowLockStep.Try,
            Transaction = s_waiter,
            Items = [new RowLockItem(Key(1), RowLockLevel.Writer, RowLockKeep.IfAbsent)],
        };
        Assert.That(table.FindSilentWriters(insert)?.Holders, Is.EqualTo([s_holder]));
        long askedAt = table.LowerCount;
        if (rollsBack)
        {
            table.Lower(new RowLockRequest { Step = RowLockStep.Lower, Transaction = s_holder, Number = 1 },
                [new RowLockItem(Key(1), default, RowLockKeep.Never) { Held = s_update }]);
        }

        Assert.That(table.TryNoteWriters([Held(1) with { Level = s_update with { Writes = true } }], askedAt), Is.EqualTo(!rollsBack));
        Assert.That(table.FindSilentWriters(insert).HasValue, Is.EqualTo(rollsBack));
    }

    [Test]
    public void R95_A_prewrite_releases_only_written_rows_that_have_a_waiter([Values] bool hasWaiter, [Values] bool holdsMutex)
    {
        RowLockTable table = Create(Held(1));
        if (hasWaiter)
            table.Restore([new ReportedRowLock(s_waiter, Key(1), s_update, new Timestamp(5))]);
        if (holdsMutex)
            table.Restore([Held(2)]);
        table.TryEnd(new WriteRequest { Id = s_holder, KnownTimestamp = default, Writes = [new KeyWrite(Key(1), new byte[1])] });
        Assert.That(table.HasLocks(s_holder), Is.EqualTo(!hasWaiter || holdsMutex));
    }

    private static byte[] Key(byte id) => NamespaceKey.Create(KeyNamespace.Tables, [id], new Slot(id));

    private static ReportedRowLock Held(byte id) => new(s_holder, Key(id), s_update, WaitingSince: default);

    private static RowLockTable Create(ReportedRowLock held)
    {
        ShardShape shape = new(new Epoch(1), SlotRange.All, new ShardForgeConfig().PartitionRule);
        RowLockTable table = new(shape, TimeProvider.System, TimeSpan.FromHours(1), TaskCreationOptions.RunContinuationsAsynchronously)
        {
            Recovery = Task.CompletedTask,
        };
        table.Restore([held]);
        return table;
    }
}
