using ShardForge.Admin;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Storage;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Admin;

/// <summary>
/// Catalogs as two DDL transactions left them in releases in which one could lose its locks. The test hides the catalog rows of the first
/// while the second runs.
/// </summary>
[Parallelizable(ParallelScope.All)]
public sealed class BrokenCatalogTests
{
    private const string Table = "create table t (id int, n int);", Function = "create function f(int) returns int immutable return $1;";
    private const string Audit = "create function audit() returns trigger language plpgsql as 'begin return new; end';";
    private const string Trigger = "create trigger a before update of n on t for each row execute function audit()";
    private const string Answer = "create function answer() returns int language sql as 'select 1'";
    private const string Domain = "create domain d as int;", Positive = "alter domain d add check (value > 0)";

    private static IEnumerable<TestCaseData> Races =>
    [
        Race(Table + Audit, Trigger, "drop function audit", "public.t a: trigger calls a function", "drop trigger a on t", "drop table t"),
        Race(Table + Audit, Trigger, "alter table t drop n", "public.t a: trigger names a column", "drop trigger a on t", "drop table t"),
        Race("create sequence s", "create table t (id int default nextval('s'))", "drop sequence s", "public.t id: ",
            "alter table t alter id drop default", "drop table t"),
        Race(Table, "create sequence s owned by t.id", "drop table t", "public.s s: sequence is owned", "drop sequence s"),
        Race(Table, "create view v as select id from t", "drop table t", "public.v v: view reads", "drop view v",
            "drop schema public cascade"),
        Race(Table, "create view v as select id from t", "drop table t;" + Table, "public.v v: view reads", "drop view v"),
        Race(Table, "create view v as select n from t", "alter table t drop n", "public.v v: view refers", "drop view v",
            "drop table t cascade"),
        Race(Table, "create view v as select n from t", "alter table t alter n type text", "public.v n: column no longer", "drop view v"),
        Race(Table, "create materialized view v as select n from t", "drop table t", "public.v v: view reads", "drop materialized view v"),
        Race(Function, "create view v as select f(1)", "drop function f", "public.v v: view refers", "drop view v"),
        Race(Function, "create view v as select f(1)", "drop function f;" + Function, "public.v v: view refers", "drop view v",
            "create or replace view v as select f(1)"),
        Race(Table, "create view v as select public.t.n from t", "alter table t rename to u", "public.v v: view refers", "drop view v",
            "create or replace view v as select n from u"),
        Race(Function, "create table t (n int check (f(n) > 0))", "drop function f", "public.t t_n_check: constraint refers",
            "alter table t drop constraint t_n_check", "drop table t"),
        Race(Function, "create table t (id int, n int default f(1))", "drop function f", "public.t n: default refers",
            "alter table t alter n drop default", "alter table t drop n", "drop table t"),
        Race(Function + Table, "create index i on t (f(n))", "drop function f", "public.t i: index refers", "drop index i", "drop table t"),
        Race(Function, "create function g() returns int return f(1)", "drop function f", "public.g g: function refers", "drop function g"),
        Race(Function, "create domain d as int check (f(value) > 0)", "drop function f", "public.d d_check: constraint refers",
            "alter domain d drop constraint d_check", "drop domain d"),
        Race("create type e as enum ('a')", "create function g(e) returns int language sql as 'select 1'", "drop type e",
            "public.g g: function uses a type", "drop function g", "drop schema public cascade"),
        Race("create type e as enum ('a')", "create view v as select 'a'::e as c", "drop type e", "public.v c: column has a type",
            "drop view v"),
        Race("select", Answer, Answer, "public.answer answer: another object", "drop function answer()", "drop schema public cascade"),
        Race("create role r;" + Table, "alter table t owner to r", "drop role r", "public.t t: table is owned",
            "alter table t owner to shardforge", "drop table t"),
        Race("create role r;" + Table, "grant select on t to r", "drop role r", "public.t t: table has a privilege", "drop table t"),
        Race("create role r;" + Table, "create policy p on t to r using (true)", "drop role r", "public.t p: policy names",
            "drop policy p on t"),
        Race("create table p (id int primary key)", "create table t (id int references p)", "drop table p",
            "public.t t_id_fkey: foreign key",
            "alter table t drop constraint t_id_fkey", "drop table t"),
        Race("create table p (id int) partition by list (id)", "create table t partition of p default", "drop table p",
            "public.t t: table has a parent", "drop table t"),
        Race(Table, "create table c () inherits (t)", "alter table t add m int", "public.c m: column of the parent", "drop table c"),
        Race(Domain, "create table t (n d); insert into t values (1), (-1)", Positive, "public.t n: value violates its domain",
            "delete from t where n < 0", "drop table t"),
        Race(Domain + "create type p as (a d)", "create table t (n p[]); insert into t values (array[row(-1)::p])", Positive,
            "public.t n: value violates its domain", "drop table t"),
        Race("create type p as (a text)", "create table t (n p); insert into t values (row('a long text'))",
            "alter type p alter attribute a type int", "public.t (row): row is corrupt", "drop table t"),
    ];

    [Category("Slow")]
    [TestCaseSource(nameof(Races))]
    public async Task The_check_names_a_broken_object_and_it_can_be_dropped(
        string setUp, string first, string second, string problem, string[] remedies)
    {
        foreach (string remedy in remedies)
        {
            await using ShardForgeCluster db = await OpenBrokenAsync(setUp, first, second);
            Assert.That(await CheckAsync(db), Has.Some.StartWith(problem));
            await db.RunAsync("select definition from pg_views where schemaname = 'public'");
            await db.RunAsync("create table other (id int); create function h() returns int return 1; drop function h; drop table other");
            await db.RunAsync(remedy);
            Assert.That(await CheckAsync(db), Is.Empty, remedy);
            await db.RunAsync("select count(*) from pg_depend");
        }
    }

    [Test]
    public async Task A_trigger_on_a_dropped_table_is_gone_with_it()
    {
        await using ShardForgeCluster db = await OpenBrokenAsync(Table + Audit, Trigger, "drop table t");
        await db.RunAsync("select count(*) from pg_trigger; select count(*) from pg_depend; drop function audit");
        Assert.That(await CheckAsync(db), Is.Empty);
    }

    private static TestCaseData Race(string setUp, string first, string second, string problem, params string[] remedies) =>
        new TestCaseData(setUp, first, second, problem, remedies).SetArgDisplayNames(first, second);

    private static async Task<string[]> CheckAsync(ShardForgeCluster db) =>
        [.. (await db.Admin.CheckAsync()).Problems.Select(static problem => $"{problem.Table} {problem.Name}: {problem.Description}")];

    private static async Task<ShardForgeCluster> OpenBrokenAsync(string setUp, string first, string second)
    {
        ShardForgeCluster db =
            await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1, OperationTimeout = SqlCalls.Limit });
        await db.RunAsync(setUp);
        SortedMap before = await WriteAsync(db, SortedMap.Empty, SortedMap.Empty);
        await db.RunAsync(first);
        Assert.That(await CheckAsync(db), Is.Empty);
        SortedMap after = await WriteAsync(db, SortedMap.Empty, SortedMap.Empty);
        await WriteAsync(db, after, before);
        await db.RunAsync(second);
        await WriteAsync(db, before, after);
        return db;
    }

    /// <summary>Writes the differences between two sets of catalog rows under a new version, and returns the rows that it found.</summary>
    private static async Task<SortedMap> WriteAsync(ShardForgeCluster db, SortedMap from, SortedMap to) =>
        await db.Node.Client.RunInTransactionAsync(async (transaction, token) =>
        {
            CatalogImage catalog = await db.Node.Sql.Catalogs.ReadAsync(new TransactionStore(transaction, db.Node.Client), token);
            foreach ((byte[] key, _) in from.In(KeyRange.All, reverse: false).Concat(to.In(KeyRange.All, reverse: false)))
            {
                from.TryGet(key, out byte[]? old);
                to.TryGet(key, out byte[]? value);

                // A commit never replaces a row that another has changed.
                catalog.Contents.Rows.TryGet(key, out byte[]? current);
                if (!CatalogDifference.AreEqual(old, value) && CatalogDifference.AreEqual(old, current))
                    transaction.PutOwned(key, value);
            }

            StoredEntry version = CatalogRows.OfVersion(Guid.NewGuid(), catalog.NextId);
            transaction.PutOwned(version.Key, version.Value);
            return catalog.Contents.Rows;
        }, options: null, CancellationToken.None);
}
