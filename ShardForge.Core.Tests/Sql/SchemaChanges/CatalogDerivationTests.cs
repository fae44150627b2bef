using ShardForge.Sql;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Types;
using ShardForge.Storage;
using ShardForge.Tests.Sql.Databases;

namespace ShardForge.Tests.Sql.SchemaChanges;

/// <summary>A version of the catalog that is derived from any other one equals the version that is loaded from its rows (R43).</summary>
[Parallelizable(ParallelScope.All)]
public sealed class CatalogDerivationTests
{
    [Test]
    public void The_difference_of_two_maps_has_each_changed_key_once_whatever_nodes_they_share()
    {
        Random random = new(5);
        SortedMapEditor editor = new(SortedMap.Empty);
        Dictionary<int, int> model = [];
        List<(SortedMap Map, Dictionary<int, int> Model)> versions = [(SortedMap.Empty, [])];
        foreach (int count in (int[])[1, 30, 10, 1, 1_500, 1, 5, 200, -1_900, 3, -2_000])
        {
            // Null, which stands for a delete among a transaction's writes, differs from an empty value and from no entry.
            for (int i = 0; i < Math.Abs(count); i++)
            {
                (int key, int value) = (count < 0 ? i : random.Next(2_000), random.Next(3));
                byte[] bytes = [(byte)(key >> 8), (byte)key];
                if (count < 0)
                    _ = editor.Remove(bytes) && model.Remove(key);
                else
                    editor.Put(bytes, (model[key] = value) == 2 ? null : new byte[value]);
            }

            versions.Add((editor.ToMap(), new(model)));
        }

        foreach ((SortedMap before, Dictionary<int, int> old) in versions)
        {
            foreach ((SortedMap after, Dictionary<int, int> now) in versions)
            {
                Assert.That(CatalogDifference.OfKeys(before, after).Select(static key => (key[0] << 8) | key[1]).Order().SequenceEqual(
                    old.Keys.Union(now.Keys).Where(key => old.GetValueOrDefault(key, -1) != now.GetValueOrDefault(key, -1)).Order()));
            }
        }
    }

    [Test, Category("Slow")]
    public async Task The_catalog_of_a_database_is_the_same_from_whichever_earlier_or_later_version_it_is_built()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        await node.RunAsync("create database d");
        string[] changes =
        [
            "create role r; create schema s authorization r; create type s.e as enum ('a'); create domain s.d as s.e[]",
            "create table s.t (id serial primary key, e s.e, d s.d); create table u (id int references s.t, whole s.t)",
            "create type pair as (t s.t, n int); create table w (p pair[]); create view v as select e from s.t",
            "alter type s.e add value 'b'; alter table s.t add n int; comment on column s.t.n is 'n'; grant select (n) on s.t to r",
            "create policy p on u using (true); create publication pub for table u; create collation c from \"C\"",
            "alter type s.e rename to f; alter table s.t rename to x; alter schema s rename to z; alter database d owner to r",
            "alter default privileges grant select on tables to r; create function f() returns int return 1; alter role r rename to q",
            "drop table u, w; drop type pair; drop publication pub; alter table z.x drop n; alter sequence z.t_id_seq increment 2",
            "drop schema public cascade; drop schema z cascade",
        ];
        List<CatalogImage> versions = [await new CatalogReader().ReadLatestAsync(node.Node.Client, default)];
        foreach (string change in changes)
        {
            await node.RunInAsync("d", change);
            versions.Add(await new CatalogReader().ReadLatestAsync(node.Node.Client, default));
        }

        DatabaseId id = versions[0].Databases.All.Single(static each => each.Name == "d").Id;
        foreach ((int to, CatalogImage wanted) in versions.Index())
        {
            string[] loaded = Describe(new DatabaseCatalogs().Visit(wanted, id));
            foreach ((int from, CatalogImage known) in versions.Index())
            {
                DatabaseCatalogs catalogs = new();
                catalogs.Get(known, id);
                known.OfDatabases.Clear();
                Assert.That(Describe(catalogs.Visit(wanted, id)), Is.EqualTo(loaded), $"from {from} to {to}");
            }
        }

        static string[] Describe(CatalogImage catalog) =>
        [
            .. catalog.Contents.Rows.ToArray().Select(static row => Convert.ToHexString([.. row.Key, .. row.Value!])),
            .. NamedObject.AllOf(catalog).Select(each => $"{each} in {each.Schema} of {catalog.Security.OwnerOf(each.Oid)}").Order(),
            .. catalog.Tables.Select(table => $"{table.Name} {catalog.FindRules(table.Id)?.IsEmpty} "
                + $"{catalog.Links.ChildrenOf(table.Id).Count()} {catalog.Security.ColumnGrantsOn(Oids.Of(table.Id)).Count}"),
            .. catalog.Tables.SelectMany(static table => table.Columns, static (_, column) => Parts(column.DeclaredType)),
            .. catalog.Sequences.Select(static each => $"{each.Name} {each.Increment} {each.Database}"),
            .. catalog.Security.Roles.Select(static role => role.Name).Order(),
            .. catalog.Schemas,
            $"{catalog.Defined.Comments.Count()} {catalog.Defined.Publications.Count} {catalog.Security.Defaults.Count}",
        ];

        static string Parts(SqlType type)
        {
            List<string> parts = [];
            type.Contains(part =>
            {
                parts.Add($"{part} {part.Definition?.Labels.Count} {part.Definition?.Parts.Count}");
                return false;
            });
            return string.Join(',', parts);
        }
    }

    [Test, Category("Slow")]
    public async Task A_reader_that_lags_follows_large_and_small_changes_of_several_databases_at_once()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        string wide = $"create table wide ({string.Join(", ", Enumerable.Range(0, 300).Select(static i => $"c{i} int"))})";
        await node.RunAsync("create database a");
        await node.RunAsync("create database b");
        await node.RunInAsync("a", $"{wide}; create table kept (n int)");
        CatalogReader lagging = new();
        await lagging.ReadLatestAsync(node.Node.Client, default);

        await node.RunInAsync("a", "drop table wide; create role r");
        await node.RunInAsync("b", wide);
        await node.RunInAsync("a", "alter table kept rename to renamed");
        await node.RunAsync("create table t (n int)");

        Assert.That(await RowsAsync(lagging), Is.EqualTo(await RowsAsync(new CatalogReader())));

        async Task<string[]> RowsAsync(CatalogReader reader) => [.. (await reader.ReadLatestAsync(node.Node.Client, default))
            .Contents.Rows.ToArray().Select(static row => Convert.ToHexString([.. row.Key, .. row.Value!]))];
    }
}
