using ShardForge.Backup;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Backup;

/// <summary>Tests that a table is not restored beside an object under which its rows or index entries are wrong.</summary>
public sealed class ImportMeaningTests
{
    [TestCase("create domain d as int; create table t (a d); insert into t values (-1); alter domain d add check (value > 0) not valid",
        "create domain d as int check (value > 0)")]
    [TestCase("""
        create function f(a int, b int default 1) returns int language sql immutable as 'select a + b';
        create table t (a int); create unique index on t (f(a)); insert into t values (1)
        """, "create function f(a int, b int default 2) returns int language sql immutable as 'select a + b'")]
    [TestCase("""
        create function f(a int, b int) returns int language sql immutable as 'select a - b';
        create table t (a int); create unique index on t (f(a, 5)); insert into t values (1)
        """, "create function f(b int, a int) returns int language sql immutable as 'select a - b'")]
    [TestCase("""
        create function f(a int) returns int language sql immutable set search_path = public as 'select a';
        create table t (a int); create unique index on t (f(a))
        """, "create function f(a int) returns int language sql immutable set search_path = other as 'select a'")]
    public async Task A_restore_is_refused_if_the_cluster_has_an_object_with_another_meaning(string objects, string other)
    {
        MemoryStore store = new();
        await using ShardForgeCluster source = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 }),
            db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await source.RunAsync(objects);
        await source.BackupAsync(store, new BackupOptions { Chain = "c", BytesPerSecond = 0 });
        await db.RunAsync(other);
        await Assert.ThatAsync(() => db.RestoreAsync(store, new RestoreOptions { Chain = "c", Tables = ["t"] }),
            Throws.InvalidOperationException);
    }
}
