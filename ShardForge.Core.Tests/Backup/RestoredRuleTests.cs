using ShardForge.Backup;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Backup;

/// <summary>A table comes back with its triggers, rules and policies, and what cannot come back needs the caller's consent.</summary>
public sealed class RestoredRuleTests
{
    private const string Others = "create role clerk; create table log (what text); create table allowed (id int)";

    private const string Guarded = """
        create table t (id int primary key, a text, words tsvector); insert into t values (1, 'x'), (2, 'y'); grant all on t to clerk;
        create function shout(text) returns text immutable return upper($1);
        create function loud() returns trigger language plpgsql as $$ begin new.a := shout(new.a); return new; end $$;
        create function check_a() returns trigger language plpgsql as $$ begin raise 'no'; end $$;
        create trigger a_loud before insert on t for each row when (shout(new.a) <> 'QUIET') execute function loud();
        create trigger b_words before insert on t for each row execute function tsvector_update_trigger(words, 'pg_catalog.simple', a);
        create trigger never before insert on t execute function check_a(); alter table t disable trigger never;
        create constraint trigger late after update of a on t initially deferred for each row execute function check_a();
        comment on trigger late on t is 'refuses';
        create rule logged as on delete to t do also insert into log values (old.a);
        alter table t enable row level security; create policy listed on t to clerk using (id in (select id from allowed));
        create statistics both_columns on id, a from t
        """;

    private const string Definitions = """
        select pg_get_triggerdef(oid) || tgenabled::text || coalesce(obj_description(oid, 'pg_trigger'), '') from pg_trigger
        union all select definition from pg_rules where tablename = 't' union all select roles::text || qual from pg_policies
        union all select pg_get_statisticsobjdef(oid) from pg_statistic_ext order by 1
        """;

    private const string Watching = "create function watch() returns trigger language plpgsql as $$ begin perform ";
    private const string Watch = "; create trigger watch before delete on t for each row execute function watch()";

    private static readonly RestoreOptions s_table = new() { Chain = "c", Tables = ["t"] };

    [Test]
    public async Task Triggers_rules_and_policies_work_in_a_cluster_with_other_ids()
    {
        MemoryStore store = new();
        await using ShardForgeCluster source = await OpenAsync($"{Others}; {Guarded}", store),
            db = await OpenAsync($"create role stranger; create table other (a serial unique); {Others}");
        Assert.That((await db.RestoreAsync(store, s_table)).Warnings, Is.Empty);

        Assert.That(await db.RunAsync(Definitions), Is.EqualTo(await source.RunAsync(Definitions)));
        Assert.That(await db.RunAsync("insert into t values (3, 'z') returning a, words::text"), Is.EqualTo("Z|'z':1"));
        Assert.That(await db.RunAsync("delete from t where id = 1; table log"), Is.EqualTo("x"));
        Assert.That(await db.RunAsync("update t set a = 'w'").StateAsync(), Is.EqualTo("P0001"));
        Assert.That(await db.RunAsync("drop table allowed").StateAsync(), Is.EqualTo("2BP01"));
        await db.RunAsync("insert into allowed values (2); grant select on allowed to clerk");
        Assert.That((await db.Admin.CheckAsync()).Problems, Is.Empty);
        Assert.That(await db.RunAsync("set role clerk; select a from t"), Is.EqualTo("y"));
    }

    [TestCase("", "drop table t; drop table log", "logged")]
    [TestCase("", "drop table t; drop table allowed", "listed")]
    [TestCase("", "drop table t; drop role clerk", "policy listed")]
    [TestCase("create table p (id int primary key); alter table t add p int references p", "drop table t, p", "t_p_fkey")]
    [TestCase("create table c (id int references t)", "alter table t rename to wrong", "c_id_fkey")]
    [TestCase("create view v as select id from t", "alter table t rename to wrong", "view v")]
    [TestCase("create publication news for table t", "drop table t", "publication news")]
    [TestCase("create function seen(t) returns bool return true; " + Watching + "seen(old); return old; end $$" + Watch,
        "drop table t cascade", "calls seen")]
    [TestCase("create table marks (); " + Watching + "from marks; return old; end $$" + Watch, "drop table t, marks", "uses marks")]
    public async Task A_restore_that_would_leave_something_out_needs_consent(string before, string after, string named)
    {
        MemoryStore store = new();
        await using ShardForgeCluster db = await OpenAsync($"{Others}; {Guarded}; {before}", store);
        await db.RunAsync(after);

        await Assert.ThatAsync(() => db.RestoreAsync(store, s_table),
            Throws.InvalidOperationException.With.Message.Contains(named).And.Message.Contains("--accept-differences"));
        Assert.That(await db.RunAsync("table t").StateAsync(), Is.EqualTo("42P01"));
        Assert.That((await db.RestoreAsync(store, s_table with { AcceptDifferences = true })).Warnings, Has.Some.Contains(named));
        Assert.That(await db.RunAsync("select count(*) from t"), Is.EqualTo("2"));
    }

    [Test]
    public async Task A_whole_restore_accepts_only_the_role_and_the_empty_database_that_the_backup_has([Values] bool isSame)
    {
        MemoryStore store = new();
        await using ShardForgeCluster source = await OpenAsync("create role app login createdb"),
            db = await OpenAsync($"create role {(isSame ? "app" : "other")} login createdb");
        await source.RunAsync("create database shop owner app");
        await db.RunAsync("create database shop");
        await using ShardForge.Sql.ShardForgeConnection before = await source.Sql.ForDatabase("shop").OpenConnectionAsync(),
            after = await db.Sql.ForDatabase("shop").OpenConnectionAsync();
        await before.RunAsync("create table t (id int primary key); insert into t values (7)");
        await source.BackupAsync(store, new BackupOptions { Chain = "c", BytesPerSecond = 0 });
        if (!isSame)
        {
            await Assert.ThatAsync(() => db.RestoreAsync(store, new RestoreOptions { Chain = "c" }),
                Throws.InvalidOperationException.With.Message.Contains("role other").And.Message.Contains("shardforge serve"));
            return;
        }

        await db.RestoreAsync(store, new RestoreOptions { Chain = "c" });
        Assert.That(await after.RunAsync("table t"), Is.EqualTo("7"));
    }

    private static async Task<ShardForgeCluster> OpenAsync(string objects, MemoryStore? backup = null)
    {
        ShardForgeCluster db = await ShardForgeCluster.OpenAsync(
            new ShardForgeConfig { Durable = false, ShardCount = 1, OperationTimeout = SqlCalls.Limit });
        await db.RunAsync(objects);
        if (backup is not null)
            await db.BackupAsync(backup, new BackupOptions { Chain = "c", BytesPerSecond = 0 });
        return db;
    }
}
