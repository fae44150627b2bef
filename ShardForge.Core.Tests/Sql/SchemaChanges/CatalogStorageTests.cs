using System.Collections.Concurrent;
using System.Runtime.CompilerServices;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Types;
using ShardForge.Storage;
using ShardForge.Tests.Sql.Databases;

namespace ShardForge.Tests.Sql.SchemaChanges;

/// <summary>Tests the rows and the log in which the catalog is stored (R43), and what a node keeps of them.</summary>
public sealed class CatalogStorageTests
{
    private const string Trigger = "for each row execute function f()";

    [TestCase("""
        create table t (id serial primary key, a int constraint c check (a > 0), b int constraint k references kept);
        create index i on t (a); alter table t owner to r; grant select (a), update (b) on t to public; grant usage on t_id_seq to public;
        comment on table t is 'x'; comment on column t.a is 'x'; comment on index i is 'x'; comment on sequence t_id_seq is 'x';
        comment on constraint c on t is 'x'; comment on constraint k on t is 'x'
        """, "drop table t")]
    [TestCase("""
        alter table kept add a int constraint c check (a > 0), add b int; create index i on kept (b);
        grant select (a, b) on kept to r; comment on column kept.a is 'x'; comment on column kept.b is 'x';
        comment on index i is 'x'; comment on constraint c on kept is 'x'
        """, "alter table kept drop a, drop b")]
    [TestCase($"""
        create table t (a int); create trigger g after insert on t {Trigger}; create policy p on t using (true);
        create constraint trigger h after insert on kept from t {Trigger};
        comment on trigger g on t is 'x'; comment on policy p on t is 'x'; comment on trigger h on kept is 'x'
        """, "drop table t")]
    [TestCase($"""
        create view v as select 1 a; create trigger g instead of insert on v {Trigger}; grant select (a) on v to r;
        comment on column v.a is 'x'; create materialized view m as select 1 a; alter materialized view m owner to r
        """, "drop view v; drop materialized view m")]
    [TestCase("""
        create domain d int constraint a check (value > 0) constraint b check (value > 1); alter domain d owner to r;
        comment on domain d is 'x'; comment on constraint a on domain d is 'x'; comment on constraint b on domain d is 'x'
        """, "alter domain d drop constraint a; drop domain d")]
    [TestCase("""
        create schema s authorization r; grant usage on schema s to public; comment on schema s is 'x';
        alter default privileges in schema s grant select on tables to r; alter default privileges in schema s grant usage on types to r;
        create table s.t (a int); alter schema s rename to z
        """, "drop schema z cascade")]
    public async Task A_drop_leaves_no_row_of_the_catalog_behind(string create, string drop)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.RunAsync("""
            create role r; create table kept (id int primary key);
            create function f() returns trigger language plpgsql as 'begin return new; end'
            """);
        string[] before = await KeysAsync();
        await node.RunAsync(create);
        await node.RunAsync(drop);
        Assert.That(await KeysAsync(), Is.EqualTo(before));

        async Task<string[]> KeysAsync() => [.. (await new CatalogReader().ReadLatestAsync(node.Node.Client, default))
            .Contents.Rows.ToArray().Select(static row => Convert.ToHexString(row.Key))];
    }

    [TestCase("whole", false)]
    [TestCase("missing entry", true)]
    [TestCase("overwritten entry", true)]
    [TestCase("other origin", true)]
    public async Task R43_a_reader_follows_the_log_only_if_it_leads_back_to_its_version_and_else_loads_everything(string log, bool scans)
    {
        // The places of the log wrap around between these versions.
        CatalogImage first = Next(CatalogImage.Empty, 1_022, "a"), second = Next(first, 1_023, "b", dropped: "a");
        CatalogImage third = Next(second, 1_024, "c"), foreign = Next(first, 1_023, "x", version: 7);
        CatalogVersions versions = new();
        await versions.ReadAsync(new Rows(log == "other origin" ? Next(CatalogImage.Empty, 1_022, "y", version: 8) : first), default);
        Rows store = new(third, (second, third));
        if (log != "missing entry")
            store = new(third, (second, third), (first, log == "overwritten entry" ? foreign : second));

        CatalogImage read = await versions.ReadAsync(store, default);

        Assert.That(read.Schemas, Is.EqualTo(["public", "b", "c"]));
        Assert.That(store.Scans > 0, Is.EqualTo(scans));
    }

    [Test]
    public void R43_a_change_whose_entry_would_exceed_the_limit_of_a_value_is_not_logged()
    {
        CatalogImage first = Next(CatalogImage.Empty, 1, "a"), second = Next(first, 2, new string('b', 60));
        for (int limit = 1; limit < 400; limit++)
            Assert.That(CatalogLog.EntryOf(first, second, limit)?.Value!.Length ?? 0, Is.AtMost(limit));
        Assert.That(CatalogLog.EntryOf(first, second, 400), Is.Not.Null);
    }

    [Test]
    public async Task A_node_keeps_recent_versions_for_older_snapshots_and_forgets_the_oldest()
    {
        CatalogVersions versions = new();
        List<CatalogImage> read = [];
        for (int number = 1; number <= 100; number++)
            read.Add(await versions.ReadAsync(new Rows(Next(CatalogImage.Empty, number, $"s{number}")), default));

        Rows recent = new(read[^5]);
        Assert.That(await versions.ReadAsync(recent, default), Is.SameAs(read[^5]));
        Assert.That(recent.Scans, Is.Zero);
        CatalogImage oldest = await versions.ReadAsync(new Rows(read[0]), default);
        Assert.That(oldest, Is.Not.SameAs(read[0]));
        Assert.That(oldest.Schemas, Is.EqualTo(["public", "s1"]));
    }

    [Test]
    public async Task R43_a_session_reads_the_rows_of_a_version_only_if_the_load_that_it_has_met_fails([Values] bool fails)
    {
        (CatalogVersions versions, CatalogImage catalog) = (new(), Next(CatalogImage.Empty, 1, "a"));
        TaskCompletionSource opened = new();
        using CancellationTokenSource cancel = new();
        Task first = versions.ReadAsync(new Rows(catalog) { Opened = opened.Task }, cancel.Token).AsTask();
        Rows ofSecond = new(catalog);
        Task<CatalogImage> second = versions.ReadAsync(ofSecond, default).AsTask();
        if (fails)
            await cancel.CancelAsync();
        else
            opened.SetResult();

        await first.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        Assert.That((await second).Schemas, Is.EqualTo(["public", "a"]));
        Assert.That(ofSecond.Scans > 0, Is.EqualTo(fails));
    }

    [Test]
    public async Task A_node_forgets_a_database_when_its_drop_is_committed()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        CatalogReader catalogs = new();
        ConcurrentQueue<DatabaseId> dropped = [];
        catalogs.Versions.Databases.Dropped += dropped.Enqueue;
        await node.RunAsync("create database gone");
        await node.RunAsync("create database kept");
        await node.RunInAsync("kept", "create table t (a int)");
        CatalogImage before = await catalogs.ReadLatestAsync(node.Node.Client, default);
        DatabaseId gone = IdOf("gone"), kept = IdOf("kept");
        Assert.That((catalogs.Of(before, gone).Tables.Count, catalogs.Of(before, kept).Tables.Count), Is.EqualTo((0, 1)));

        await node.RunAsync("drop database gone");
        await catalogs.ReadLatestAsync(node.Node.Client, default);
        await node.RunAsync("create schema s");
        await catalogs.ReadLatestAsync(node.Node.Client, default);

        Assert.That(dropped, Is.EqualTo([gone]));

        DatabaseId IdOf(string name) => before.Databases.All.Single(each => each.Name == name).Id;
    }

    private static CatalogImage Next(CatalogImage from, int number, string schema, string? dropped = null, int? version = null)
    {
        List<StoredEntry> rows =
        [
            CatalogRows.OfVersion(new Guid(version ?? number, 0, 0, new byte[8]), from.NextId + 1, number),
            CatalogRows.OfSchema(schema, from.NextId),
        ];
        if (dropped is not null)
            rows.Add(CatalogRows.OfSchema(dropped, 0) with { Value = null });
        return CatalogBuilder.Apply(from, rows.Select(static row => new SortedMapEntry(row.Key, row.Value)));
    }

    /// <summary>A store with the rows of a catalog, and with the log entries of some steps.</summary>
    private sealed class Rows : IRowStore
    {
        private readonly SortedMapEditor _rows;

        public Rows(CatalogImage catalog, params (CatalogImage From, CatalogImage To)[] steps)
        {
            _rows = new(catalog.Contents.Rows);
            foreach (StoredEntry entry in steps.Select(static step => CatalogLog.EntryOf(step.From, step.To, int.MaxValue)!.Value))
                _rows.Put(entry.Key, entry.Value);
        }

        public int Scans { get; private set; }

        /// <summary>Scans wait for this task.</summary>
        public Task Opened { get; init; } = Task.CompletedTask;

        public ValueTask<byte[]?[]> GetManyAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, CancellationToken cancellationToken) =>
            new([.. keys.Select(key => _rows.TryGet(key.ToArray(), out byte[]? value) ? value : null)]);

        public async IAsyncEnumerable<KeyValuePair<byte[], byte[]>> ScanAsync(
            PlacedRange range, ScanOptions options, [EnumeratorCancellation] CancellationToken cancellationToken)
        {
            Scans++;
            await Opened.WaitAsync(cancellationToken);
            foreach (SortedMapEntry row in _rows.ToMap().In(range.Keys, reverse: false))
                yield return KeyValuePair.Create(row.Key, row.Value!);
        }

        public Guid NextRowId() => throw new NotSupportedException();
    }
}
