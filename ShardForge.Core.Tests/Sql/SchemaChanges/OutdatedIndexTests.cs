using ShardForge.Sql;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Tests.Sql.SchemaChanges;

/// <summary>Indexes whose entries were computed with other Unicode or time zone data than this build has.</summary>
public sealed class OutdatedIndexTests
{
    private const string Invalid = "select indexrelid::regclass::text from pg_index where not indisvalid order by 1";

    [Category("Slow")]
    [Test]
    public async Task An_index_of_an_older_build_gives_no_wrong_answer_and_is_rebuilt()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        node.Hurry();
        await node.RunAsync("""
            create table t (id int primary key, name text); create unique index names on t ((name || ''));
            insert into t values (1, 'µ'), (2, 'I'), (3, 'ı'); insert into t select i, i from generate_series(4, 900) i
            """);

        // These are the entries of an upper() that leaves µ and ı alone. The rebuild fails as long as rows 2 and 3 are both there.
        await ReplaceIndexesAsync(node, static index => index.WithExpressions(static _ => "upper(name)"));
        Assert.That(await node.RunAsync(Invalid), Is.EqualTo("names"));
        Assert.That(await node.RunAsync("select id from t where upper(name) = upper('µ')"), Is.EqualTo("1"));
        Assert.That(await node.RunAsync("select id from t where upper(name) = 'I' order by id"), Is.EqualTo("2 3"));
        Assert.That(await node.RunAsync("insert into t values (0, 'µ')").StateAsync(), Is.EqualTo("23505"));
        Assert.That(await node.RunAsync("update t set name = 'µ' where id = 4").StateAsync(), Is.EqualTo("23505"));
        Assert.That(await node.RunAsync("insert into t values (0, 'µ') on conflict (upper(name)) do update set name = 'µ' returning id"),
            Is.EqualTo("1"));
        Assert.That(await node.RunAsync("reindex index names").StateAsync(), Is.EqualTo("23505"));

        await node.RunAsync("delete from t where id = 3");
        await SqlCalls.UntilAsync(async () => (await node.RunAsync(Invalid)).Length == 0, "the rebuild");
        await node.AssertIndexesAgreeAsync();
        Assert.That(await node.RunAsync("explain select id from t where upper(name) = 'I'"), Does.Contain("names"));
    }

    [Test]
    public async Task Only_indexes_that_depend_on_Unicode_or_time_zone_data_record_its_version()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.RunAsync("""
            create table t (id int primary key, s text, at timestamptz, r int4range, j jsonb);
            create function folded(text) returns text immutable return lower($1);
            create index plain on t (s, (id + 1), lower(r), substring(s, 2), (j ->> 'a'), (s::float8)) where s like 'a%';
            create index printed on t (((s::float8 * 2)::text));
            create index cased on t (initcap(s)); create index matched on t (id) where s ilike any (array['a%']);
            create index words on t (regexp_replace(s, '\W', '')); create index called on t (folded(s));
            create index zoned on t ((at at time zone 'Europe/Amsterdam')); create index ascii on t (lower(s collate "C"));
            alter table t alter id type numeric; create table twin (like t including indexes)
            """);
        Assert.That(await node.RunAsync(Invalid), Is.Empty);
        Table table = await ReplaceIndexesAsync(node, static index => index);
        Assert.That(table.Indexes.Where(static index => index.DataVersion is not null).Select(static index => index.Name),
            Is.EquivalentTo(new[] { "cased", "matched", "words", "called", "zoned", "ascii", "printed" }));
    }

    [Test]
    public async Task Only_older_indexes_on_corrected_results_are_outdated()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false });
        await node.RunAsync("""
            create table t (id int primary key, n numeric, s text, j jsonb);
            create function units(numeric) returns numeric immutable language plpgsql as 'begin return $1 * 10.0 ^ -18; end';
            create function outer_units(numeric) returns numeric immutable return units($1);
            create function tag(jsonb) returns text immutable return $1 #>> '{tags,0}';
            create index kept on t (sqrt(n), power(id, 2), (j #>> '{a,1}'), (j #> array['a', '1']), tag(j)) where id between 1 and 5;
            create index folded on t ((n * power(10::numeric, -18))); create index called on t (outer_units(n));
            create index ranged on t (s) where (id, n) between (1, 1) and (2, 2); create index ordered on t (id) where j < '1';
            create index stepped on t ((j #>> string_to_array(s, ','))); create index subscripted on t ((j[' 1']));
            create table twin (like t including indexes); alter table t alter id type bigint
            """);
        Assert.That(await node.RunAsync(Invalid), Is.Empty);
        Table table = await ReplaceIndexesAsync(node, static index => index);
        table = table with { Indexes = [.. table.Indexes.Select(AsOfEarlierRelease)] };
        Assert.That(table.Indexes.Where(table.Storage.IsOutdated).Select(static index => index.Name),
            Is.EquivalentTo(new[] { "folded", "called", "ranged", "ordered", "stepped", "subscripted" }));
    }

    [TestCase("(n * power(10::numeric, -18))")]
    [TestCase("units(n)")]
    public async Task An_older_index_on_a_power_is_maintained_as_its_release_reads_it(string key)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false });
        await node.RunAsync($"""
            create function units(numeric) returns numeric immutable language plpgsql as 'begin return $1 * 10.0 ^ -18; end';
            create table t (id int primary key, n numeric); create index scaled on t ({key})
            """);
        Table table = await ReplaceIndexesAsync(node, static index => index);
        SqlValue[] row = [SqlValue.From(1L), SqlValue.From(SqlNumeric.From(5_000_000_000_000_000_000))];
        Assert.That(table.Storage.LayoutOf(table.Indexes[1]).ValueOf(0, row).Numeric, Is.EqualTo(SqlNumeric.From(5)));
        Assert.That(table.Storage.LayoutOf(AsOfEarlierRelease(table.Indexes[1])).ValueOf(0, row).Numeric, Is.EqualTo(SqlNumeric.Zero));
    }

    [Category("Slow")]
    [Test]
    public async Task Older_indexes_on_a_power_and_on_jsonb_give_no_wrong_answer_and_are_rebuilt()
    {
        const string Scaled = "select id from t where n * power(10::numeric, -18) = 5";
        const string First = "select id from t where j -> 'k' < '1' order by j -> 'k' limit 2";
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false });
        await node.RunAsync("""
            create table t (id int primary key, n numeric, j jsonb);
            create index scaled on t ((n * power(10::numeric, -18))); create index member on t ((j -> 'k'))
            """);
        await ReplaceIndexesAsync(node, AsOfEarlierRelease);
        await node.RunAsync("""insert into t values (1, 5e18, '{"k": 0}'), (2, 6e18, '{"k": []}'), (3, 7e18, '{"k": [0]}')""");
        Assert.That((await node.RunAsync(Scaled), await node.RunAsync(First)), Is.EqualTo(("1", "2 1")));

        node.Hurry();
        await SqlCalls.UntilAsync(async () => (await node.RunAsync($"explain {Scaled}")).Contains("scaled")
            && (await node.RunAsync($"explain {First}")).Contains("member"), "the rebuilds");
        Assert.That((await node.RunAsync(Scaled), await node.RunAsync(First)), Is.EqualTo(("1", "2 1")));
        await node.AssertIndexesAgreeAsync();
    }

    [TestCase("range", "from ('1') to (maxvalue)", true)]
    [TestCase("list", "in ('1')", false)]
    public async Task A_search_for_the_empty_jsonb_array_reads_the_range_of_older_releases(string strategy, string bounds, bool isRead)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false });
        await node.RunAsync($"""
            create table t (j jsonb) partition by {strategy} (j);
            create table former partition of t for values {bounds}; create table present partition of t default
            """);
        string plan = await node.RunAsync("explain select j from t where j = '[]'");
        Assert.That(plan.Contains("former", StringComparison.Ordinal), Is.EqualTo(isRead), plan);
    }

    private static TableIndex AsOfEarlierRelease(TableIndex index) => index with { Marks = index.Marks & ~IndexMarks.Corrected };

    /// <summary>Changes the definitions of the indexes of <c>t</c>, and leaves their entries as they are.</summary>
    internal static async Task<Table> ReplaceIndexesAsync(ShardForgeCluster node, Func<TableIndex, TableIndex> change)
    {
        ClientTransaction transaction = await node.Node.Client.BeginTransactionAsync(new() { Timeout = SqlCalls.Limit }, default);
        CatalogImage catalog = await node.Node.Sql.Catalogs.ReadAsync(new TransactionStore(transaction, node.Node.Sql.Client), default);
        Table table = catalog.Tables.Single(static each => each.Name == "t");
        foreach (StoredEntry row in CatalogRows.Of(table with { Indexes = [.. table.Indexes.Select(change)] })
            .Append(CatalogRows.OfVersion(Guid.NewGuid(), catalog.NextId)))
            transaction.Put(row.Key, row.Value);
        await transaction.CommitAsync(default);
        return table;
    }
}
