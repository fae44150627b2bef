using ShardForge.Follow.Connections;
using ShardForge.Follow.Schemas;

namespace ShardForge.Follow;

/// <summary>Makes a database that has moved refuse writes, which nothing would carry any more.</summary>
/// <remarks>
/// Each table gets a statement trigger, whose function is in a schema of its own. Unlike a setting, that reaches the sessions that are
/// open, waits for their transactions, and needs no privilege beyond owning the tables. It does not fire for a follower, so the stream back
/// passes. The schema is named after the move, so that a second follower of the same source leaves it alone.
/// </remarks>
internal static class Fence
{
    public const string Prefix = "shardforge_fence_";

    private const string MigrationSetting = "shardforge_follow.migration";
    private const int TransactionTablesMax = 100;

    public static string NameOf(FollowState state) => Prefix + state.Name[(FollowState.Schema.Length + 1)..];

    public static string Remedy(string name) => $"To let its writers in again, run there: drop schema {name} cascade";

    public static Task<List<string>> ListAsync(Link link) =>
        link.ListAsync($"select nspname from pg_namespace where nspname ~ '^{Prefix}'");

    /// <summary>When this returns, every write to the user's tables has either committed or will fail.</summary>
    public static async Task RaiseAsync(Link source, string name)
    {
        await source.ExecuteAsync($"create schema if not exists {Link.Quote(name)}");
        await DefineAsync(source, name, $"""
            if pg_catalog.current_setting('{MigrationSetting}', true) is distinct from 'on' then
              raise exception using errcode = '25006', message = 'cannot write to a database that shardforge follow has moved',
                hint = {Link.Literal($"Connect to the new database. {Remedy(name)}")};
            end if;
            """);
        foreach (string[] tables in (await source.ListAsync(
            $"select c.oid::regclass from {DatabaseSchema.Relations} where relkind in ('r', 'p') and pg_has_role(relowner, 'usage')"))
            .Chunk(TransactionTablesMax))
        {
            await source.ExecuteAsync(string.Join("; ", tables.Select(table => $"create or replace trigger {Link.Quote(name)} "
                + $"before insert or update or delete or truncate on {table} execute function {Link.Quote(name)}.refuse()")));
        }
    }

    /// <summary>Lets writers in again when the open transaction commits.</summary>
    public static async Task LiftAsync(Link link, string name, Action<string> say)
    {
        // Dropping a trigger waits for the table's readers. The writers need not, because the function is emptied first.
        await DefineAsync(link, name, "");
        await link.ExecuteAsync("savepoint fence; set local lock_timeout = '1s'");
        try
        {
            await link.ExecuteAsync($"drop schema {Link.Quote(name)} cascade; set local lock_timeout = 0");
        }
        catch (ServerException refusal) when (refusal.SqlState is not null)
        {
            await link.ExecuteAsync("rollback to fence");
            say($"The triggers that refused writes remain without effect ({refusal.Reason}). Remove them with: drop schema {name} cascade");
        }
    }

    private static Task<int> DefineAsync(Link link, string name, string body) => link.ExecuteAsync(
        $"create or replace function {Link.Quote(name)}.refuse() returns trigger language plpgsql "
        + $"as {Link.Literal($"begin {body} return null; end")}");
}
