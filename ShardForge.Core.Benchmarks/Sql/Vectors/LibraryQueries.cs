using Npgsql;
using Pgvector;

namespace ShardForge.Benchmarks.Sql.Vectors;

/// <summary>Counts the rows that a server reads for the kinds of search that Kernel Memory, Semantic Kernel and LangChain send.</summary>
internal sealed class LibraryQueries(NpgsqlConnection session)
{
    private const int Queries = 20;
    private const string Nearest = "order by embedding <-> $1 limit 10";

    private const string RowsRead = """
        select sum(coalesce(seq_tup_read, 0) + coalesce(idx_tup_fetch, 0))::bigint
        from (select seq_tup_read, idx_tup_fetch from pg_stat_user_tables
              union all select seq_tup_read, idx_tup_fetch from pg_stat_xact_user_tables) counters
        """;

    /// <summary>Returns the mean number of rows that each kind of query reads of the table <c>items</c>, and all that it returns.</summary>
    public async IAsyncEnumerable<(string Name, double Read, long Returned)> CountRowsAsync(VectorData data)
    {
        await RunAsync("""
            create index on items using gin ((array[part % 2, 2 + id / 4])); analyze items;
            create role tenant; grant select on items to tenant;
            alter table items enable row level security; create policy own on items using (part < 50)
            """);
        (string Name, string Role, string Text)[] kinds =
        [
            ("no filter", "none", $"select id from items {Nearest}"),
            ("a threshold", "none", $"select id from items where embedding <-> $1 < $2 {Nearest}"),
            ("a common tag", "none", $"select id from items where array[part % 2, 2 + id / 4] @> array[1] {Nearest}"),
            ("a rare tag", "none", $"select id from items where array[part % 2, 2 + id / 4] @> array[77] {Nearest}"),
            ("a subquery", "none", "select id from items order by embedding <-> (select embedding from items where id = $1) limit 10"),
            ("a policy and a pattern", "tenant", $"select id from items where id::text like '%1%' {Nearest}"),
        ];
        foreach ((string name, string role, string text) in kinds)
        {
            await RunAsync($"set role {role}");
            (long read, long returned) = (0, 0);
            for (int query = 0; query < Queries; query++)
            {
                // The threshold lets about three rows pass.
                object[] values = text.EndsWith(Nearest, StringComparison.Ordinal)
                    ? [new Vector(data.Other[query]), data.DistanceOfRank(query, 3)] : [query];
                await RunAsync("begin");
                read -= await RunAsync(RowsRead);
                returned += await RunAsync($"select count(*) from ({text}) found", values);
                read += await RunAsync(RowsRead);
                await RunAsync("commit");
            }

            yield return (name, (double)read / Queries, returned);
        }

        await RunAsync("reset role");
    }

    private async Task<long> RunAsync(string text, params object[] values)
    {
        await using NpgsqlCommand command = new(text, session);
        foreach (object value in values)
            command.Parameters.AddWithValue(value);
        return await command.ExecuteScalarAsync() as long? ?? 0;
    }
}
