using ShardForge.Replication.Feed;
using ShardForge.Sql;
using ShardForge.Sql.Rows.Feed;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Tests.Sql.RoundTrips;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Transactions;

namespace ShardForge.Tests.Sql.Sessions;

/// <summary>The journal of a commit whose changes the feed has omitted, so that they are scanned for (R175).</summary>
[Category("Slow")]
public sealed class OmittedCommitTests : SingleReplicaFixture
{
    [Test]
    public async Task R175_each_node_tells_exactly_which_rows_the_journal_does_not_list()
    {
        await Nodes[0].RunAsync("""
            create table whole (id int primary key, n int); create table mixed (like whole including all); create table plain (n int);
            insert into whole select generate_series(1, 3); insert into mixed select generate_series(1, 2000);
            create publication p for table whole, mixed
            """);
        PlacedRange whole = await RowsOfAsync("whole"), mixed = await RowsOfAsync("mixed"), plain = await RowsOfAsync("plain");
        KeyValuePair<byte[], byte[]>[] rows = await Nodes[0].Node.Sql.Client.ScanAsync(mixed, new ScanOptions(), default).ToArrayAsync();
        await using ShardForgeConnection writer = await Nodes[0].OpenAsync("""
            begin; update whole set n = 1; update whole set id = 9 where id = 1; delete from whole where id = 2;
            update mixed set n = 1 where id <= 1000; insert into plain values (1)
            """);

        // These writes stand for a transaction without a journal that commits at the same timestamp. Some share a bucket with listed rows.
        ClientTransaction transaction = writer.Session.Transaction.Store!.Transaction;
        foreach ((byte[] key, _) in rows[1_000..])
            transaction.PutOwned(key, null);
        await writer.RunAsync("commit");
        ChangeSet set = new(new FeedPosition(transaction.Committed!.Value), [new KeyChange(ChangePage.OmittedKey, null)]);

        for (int node = 0; node < Nodes.Count; node++)
        {
            StoreClient client = Nodes[node].Node.Sql.Client;
            PlacedRange journals = JournalKeys.RangeOf(await Nodes[node].Node.Sql.Catalogs.ReadLatestAsync(client, default));
            CommitJournal journal = CommitJournal.Of(client, journals, set)!;
            Predicate<byte[]> isUnlisted = (await journal.FindUnlistedAsync(mixed, default))!;
            Assert.That(rows.Select(row => isUnlisted(row.Key)), Is.EqualTo(rows.Select(static (_, i) => i >= 1_000)));
            Assert.That(await journal.FindUnlistedAsync(whole, default) is null);
            byte[] added = (await client.ScanAsync(plain, new ScanOptions(), default).SingleAsync()).Key;
            Assert.That((await journal.FindUnlistedAsync(plain, default))!(added));
            Assert.That((await journal.HasAnyAsync(whole, default), await journal.HasAnyAsync(plain, default)), Is.EqualTo((true, false)));
        }
    }

    private async Task<PlacedRange> RowsOfAsync(string table) => RowSnapshot.RowsOf(await FindTableAsync(Nodes[0], table));
}
