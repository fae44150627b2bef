using ShardForge.Sql;
using ShardForge.Sql.Rows.Feed;
using ShardForge.Sql.Session.Slots;
using ShardForge.Tests.Sql.Execution;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Sessions;

/// <summary>Replication slots that are used from a node which does not store them (R170, R171).</summary>
[Category("Slow")]
public sealed class RemoteSlotTests : ClientNodeFixture
{
    [Test]
    public async Task Each_change_of_a_slot_is_stored_when_its_function_returns()
    {
        await using ShardForgeConnection session = await Client.OpenAsync(Create("s"));
        ReplicationSlot created = (await FindAsync("s"))!;
        Timestamp before = await Server.Node.Sql.Client.TakeTimestampAsync(default);
        await session.RunAsync("select end_lsn from pg_replication_slot_advance('s', pg_current_wal_lsn())");
        Assert.That((await FindAsync("s"))!.Confirmed, Is.GreaterThan(before).And.GreaterThan(created.Confirmed));
        await session.RunAsync("select pg_drop_replication_slot('s')");
        Assert.That(await FindAsync("s"), Is.Null);
        Assert.That(await session.RunAsync("select pg_drop_replication_slot('s')").StateAsync(), Is.EqualTo("42704"));
    }

    [Test]
    public async Task A_slot_takes_the_name_of_a_temporary_one_whose_session_is_gone()
    {
        await Server.RunAsync(Create("left"));
        ReplicationSlot left = (await ReplicationSlot.ChangeAsync(
            Server.Node.Sql.Client, "left", static slot => slot! with { IsTemporary = true }, default))!;
        await Client.RunAsync(Create("left"));
        ReplicationSlot created = (await FindAsync("left"))!;
        Assert.That(created.Id, Is.Not.EqualTo(left.Id));
        Assert.That(created.IsTemporary, Is.False);
    }

    [Test]
    public async Task A_drop_that_waits_for_the_consumer_can_be_cancelled_and_goes_on_when_the_slot_is_free()
    {
        await using ShardForgeConnection consumer = await Server.OpenAsync(Create("used"));
        await using ShardForgeConnection dropper = await Client.OpenAsync("select 1");
        Task drop;
        using (SessionSlots.Use use = await consumer.Session.Slots.TakeToReadAsync("used", default))
        {
            using CancellationTokenSource cancellation = new(TimeSpan.FromMilliseconds(120));
            await Assert.ThatAsync(() => dropper.Session.Slots.DropAsync("used", waits: true, cancellation.Token),
                Throws.InstanceOf<OperationCanceledException>());
            drop = dropper.Session.Slots.DropAsync("used", waits: true, default);
            await Task.Delay(120);
            Assert.That(drop.IsCompleted, Is.False);
            Assert.That(await FindAsync("used"), Is.EqualTo(use.Slot));
        }

        await drop.WaitAsync(SqlCalls.Limit);
        Assert.That(await FindAsync("used"), Is.Null);
    }

    private static string Create(string name) => $"select lsn from pg_create_logical_replication_slot('{name}', 'pgoutput')";

    private async Task<ReplicationSlot?> FindAsync(string name) =>
        (await ReplicationSlot.ReadAllAsync(Server.Node.Sql.Client, default)).Find(slot => slot.Name == name);
}
