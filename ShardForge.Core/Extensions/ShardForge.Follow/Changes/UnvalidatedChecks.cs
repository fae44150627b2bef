using ShardForge.Follow.Connections;
using ShardForge.Follow.Schemas;

namespace ShardForge.Follow.Changes;

/// <summary>Takes the checks that are <c>NOT VALID</c> away during a copy. Old rows may violate them, but COPY enforces them.</summary>
internal static class UnvalidatedChecks
{
    /// <summary>Lists the tables that may share such a check with others, through inheritance or a domain.</summary>
    public static async Task<HashSet<uint>> ListSharingAsync(Link target) => [.. (await target.ListAsync("""
        with checks as (select * from pg_constraint where contype in ('c', 'n') and not convalidated)
        select conrelid from checks where coninhcount > 0 or conrelid in (select inhparent from pg_inherits)
        union select attrelid from pg_attribute join pg_type t on t.oid = atttypid
        where exists (select from checks where contypid <> 0) and t.oid >= 16384 and typtype <> 'e'
        """)).Select(static id => uint.Parse(id))];

    /// <summary>Drops the checks in the open transaction.</summary>
    /// <param name="target">The session, whose search path prints and reads the checks.</param>
    /// <param name="table">The target's table.</param>
    /// <param name="includesShared">Whether to drop those of its parents and of domains too, which locks other tables.</param>
    /// <returns>The statements that add them again, in the order in which to run them.</returns>
    public static async Task<Stack<string>> DropAsync(Link target, Relation table, bool includesShared)
    {
        string scope = includesShared ? "contypid <> 0 or conrelid in (select id from line)"
            : $"conrelid = {table.Id} and not exists (select from pg_inherits where inhparent = conrelid)";
        Stack<string> restoring = [];

        // A check that a table has both inherited and declared can be dropped only after its parent's.
        while (await target.QueryAsync($"""
            with recursive line (id) as (select {table.Id}::oid union select inhparent from pg_inherits join line on inhrelid = id)
            select case when contypid <> 0 then format_type(contypid, null) end, conrelid::regclass, conname, pg_get_constraintdef(oid),
                   obj_description(oid, 'pg_constraint')
            from pg_constraint where contype in ('c', 'n') and not convalidated and coninhcount = 0 and ({scope})
            """) is [_, ..] checks)
        {
            foreach (string?[] check in checks)
            {
                string holder = check[0] is { } domain ? $"domain {domain}" : $"table {check[1]}", name = Link.Quote(check[2]!);
                await target.ExecuteAsync($"alter {holder} drop constraint {name}");
                restoring.Push($"alter {holder} add constraint {name} {check[3]}" + (check[4] is not { } comment ? ""
                    : $"; comment on constraint {name} on {(check[0] is null ? check[1] : holder)} is {Link.Literal(comment)}"));
            }
        }

        return restoring;
    }
}
