using ShardForge.Backup;
using ShardForge.Tests.Backup;

namespace ShardForge.Tests.Simulation;

/// <summary>Copies the objects of <see cref="CatalogWorkload"/> in every way. Each copy must have the same definitions and rows.</summary>
/// <remarks>A node has built its catalog change by change, and a restored cluster reads it whole, so those are compared too.</remarks>
internal static class CatalogCopies
{
    private const string Chain = "catalog", Own = @"like 'c\_%'";
    private const string Tables = $"select oid::regclass::text from pg_class where relkind = 'r' and relname {Own} order by 1";

    private static readonly string[] s_definitions =
    [
        $"select relname, relkind, relowner::regrole, relacl, relrowsecurity, relreplident, pg_get_expr(relpartbound, oid), " +
            $"obj_description(oid, 'pg_class') from pg_class where relname {Own}",
        $"select table_name, column_name, udt_name, is_nullable, column_default, collation_name, generation_expression, is_identity " +
            $"from information_schema.columns where table_name {Own}",
        $"select indexdef from pg_indexes where tablename {Own}",
        $"select conname, pg_get_constraintdef(oid) from pg_constraint where conname {Own}",
        $"select definition from pg_views where viewname {Own}",
        $"select pg_get_triggerdef(oid), tgenabled from pg_trigger where tgname {Own}",
        $"select proname, prosrc, prosecdef, proconfig, proacl, proowner::regrole from pg_proc where proname {Own}",
        $"select typname, typtype, typnotnull, typdefault, (select array_agg(enumlabel order by enumsortorder) from pg_enum " +
            $"where enumtypid = t.oid) from pg_type t where typname {Own}",
        $"select * from pg_policies where policyname {Own}",
        $"select sequencename, increment_by, max_value, cycle from pg_sequences where sequencename {Own}",
        $"select nspname, nspacl, nspowner::regrole from pg_namespace where nspname {Own}",
        $"select rolname, rolcanlogin, rolconfig, (select count(*) from pg_auth_members where member = r.oid) " +
            $"from pg_roles r where rolname {Own}",
        "select inhrelid::regclass, inhparent::regclass from pg_inherits",
        "select defaclacl from pg_default_acl",
    ];

    public static async Task CheckAsync(ShardForgeCluster db, Dice dice)
    {
        MemoryStore store = new();
        List<string> original = await DumpAsync(db, "shardforge");
        await db.BackupAsync(store, new() { Chain = Chain, Unencrypted = true });

        // The job of a session that was killed may still be at work.
        if (!original.SequenceEqual(await DumpAsync(db, "shardforge"), StringComparer.Ordinal))
            return;
        await using ShardForgeCluster restored = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        await restored.RestoreAsync(store, new() { Chain = Chain });
        Compare("a restored cluster", original, await DumpAsync(restored, "shardforge"));

        await using ISqlSession sql = new AdoSession(await restored.Sql.OpenConnectionAsync());
        await restored.RestoreAsync(store, new() { Chain = Chain, TargetDatabase = "first" });
        await sql.QueryAsync($"create database second template first {dice.Pick("", "colocation true", "colocation false")}");
        await sql.QueryAsync("alter database second rename to third");
        Compare("a copy of a restored database", original, await DumpAsync(restored, "third"));

        // A table goes into an empty database, or takes its own place among the objects that it needs.
        await sql.QueryAsync("create database empty");
        foreach (string? table in dice.Some((await sql.QueryAsync(Tables)).Select(static row => row[0]), 5))
        {
            string target = dice.Pick("empty", "third");
            await using ISqlSession there = new AdoSession(await restored.Sql.ForDatabase(target).OpenConnectionAsync());

            // A table that is renamed keeps the names of its indexes and sequences, so the restore has to find others.
            await there.QueryAsync(dice.OneIn(2) ? $"drop table if exists {table} cascade"
                : $"alter table if exists {table} rename to old_{table!.Split('.')[^1]}");
            try
            {
                RestoreInfo info = await restored.RestoreAsync(
                    store, new() { Chain = Chain, Tables = [table!], TargetDatabase = target, AcceptDifferences = true });
                Compare($"the table {table} in the database {target}", await RowsOfAsync(sql, table!), await RowsOfAsync(there, table!));

                // The restore has named this definition as broken, so only one that it has not named may be found below.
                if (info.Warnings.Any(static each => each.EndsWith("refers to a missing or changed object.", StringComparison.Ordinal)))
                    await there.QueryAsync($"drop table {table} cascade");
            }
            catch (InvalidOperationException error) when (error.Message.EndsWith("No table was restored.", StringComparison.Ordinal))
            {
                Report.Detail($"cannot restore {table}: {error.Message}");
            }
        }

        await Administrator.CheckTablesAsync(restored);
    }

    private static void Compare(string copy, List<string> due, List<string> found)
    {
        if (!due.SequenceEqual(found, StringComparer.Ordinal))
            Report.Fail($"In {copy}, {string.Concat(due.Except(found))} has become {string.Concat(found.Except(due))}.");
    }

    private static Task<List<string>> RowsOfAsync(ISqlSession sql, string table) => LinesOfAsync(sql, $"select * from only {table}");

    private static async Task<List<string>> LinesOfAsync(ISqlSession sql, string query) =>
        [.. (await sql.QueryAsync($"select line::text from ({query}) line order by 1")).Select(static row => row[0]!)];

    private static async Task<List<string>> DumpAsync(ShardForgeCluster db, string database)
    {
        await using ISqlSession sql = new AdoSession(await db.Sql.ForDatabase(database).OpenConnectionAsync());
        List<string> lines = [];
        foreach (string query in s_definitions)
            lines.AddRange(await LinesOfAsync(sql, query));
        foreach (string?[] table in await sql.QueryAsync(Tables))
            lines.AddRange(await RowsOfAsync(sql, table[0]!));
        return lines;
    }
}
