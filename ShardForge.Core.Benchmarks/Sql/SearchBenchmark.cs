using System.Diagnostics;
using System.Globalization;
using Npgsql;
using ShardForge.Benchmarks.Sql.Servers;

namespace ShardForge.Benchmarks.Sql;

/// <summary>Times the build of a GIN index, ranked searches and inserts, on one ShardForge node and on PostgreSQL, over the wire.</summary>
/// <remarks><code>
/// search --text=FOLDER [--documents=1000000] [--runs=3] [--memory=MiB]
/// </code></remarks>
internal static class SearchBenchmark
{
    private const int BatchDocuments = 100, QueriesOfKind = 200;

    private const string Search = """
        select id, body from documents where words @@ websearch_to_tsquery('english', $1)
        order by ts_rank(words, websearch_to_tsquery('english', $1)) desc limit 10
        """;

    private sealed record Step(string Name, int Count, Func<NpgsqlConnection, Task<long>> Run, bool IsWarm = false);

    public static async Task<int> RunAsync(string[] args)
    {
        Dictionary<string, string> options = args.Select(static arg => arg.TrimStart('-').Split('=', 2))
            .ToDictionary(static parts => parts[0], static parts => parts[^1], StringComparer.Ordinal);
        if (!options.TryGetValue("text", out string? folder))
        {
            await Console.Error.WriteLineAsync("Name a folder of English text with --text=FOLDER.");
            return 2;
        }

        (int documents, int runs) = (Number("documents", 1_000_000), Number("runs", 3));
        SearchCorpus corpus = new(folder, documents);
        using NodeProcesses node = await NodeProcesses.StartInAsync(
            folder: null, count: 1, options.ContainsKey("memory") ? [("MemoryBytes", $"{Number("memory", 0) * 1024L * 1024}")] : []);

        // Starting parallel workers or the JIT compiler takes PostgreSQL longer than such a search.
        using PostgresProcesses? postgres = PostgresProcesses.TryStart(
            count: 1, "shared_buffers=2GB", "maintenance_work_mem=512MB", "max_parallel_workers_per_gather=0", "jit=off");
        SqlServers[] servers = postgres is null ? [node] : [node, postgres];
        Step[] steps = [.. ListSteps(corpus, documents)];
        List<(SqlServers Server, Step Step, double Seconds, double Cpu, long Rows)> results = [];
        foreach (SqlServers server in servers)
            await LoadAsync(server, corpus, documents);
        for (int run = 0; run < runs; run++)
        {
            foreach (SqlServers server in servers)
            {
                await using NpgsqlConnection session = new(server.ConnectionString());
                await session.OpenAsync();
                await ExecuteAsync(session, "drop index if exists by_words");
                await ExecuteAsync(session, $"delete from documents where id >= {documents}");
                await ExecuteAsync(session, "vacuum analyze documents");
                foreach (Step step in steps)
                {
                    if (step.IsWarm)
                    {
                        await UntilIdleAsync(server);
                        await step.Run(session);
                    }

                    (TimeSpan cpu, long begun) = (server.CpuTime, Stopwatch.GetTimestamp());
                    long rows = await step.Run(session);
                    results.Add((server, step, Stopwatch.GetElapsedTime(begun).TotalSeconds, (server.CpuTime - cpu).TotalSeconds, rows));
                }
            }
        }

        foreach (Step step in steps)
        {
            (double own, double ownCpu, long ownRows) = MedianOf(node, step);
            (double peer, double peerCpu, long peerRows) = MedianOf(servers[^1], step);
            Console.WriteLine(string.Create(CultureInfo.InvariantCulture,
                $"{step.Name,-28} ShardForge {own,9:0.000} ms (CPU {ownCpu,9:0.000}); "
                + $"{servers[^1].Name} {peer,9:0.000} ms (CPU {peerCpu,9:0.000}); ratio {peer / own:0.00}, of CPU {peerCpu / ownCpu:0.00}"
                + $"{(ownRows == peerRows ? "" : $"; {ownRows} and {peerRows} rows")}"));
        }

        Console.WriteLine($"{documents:N0} documents: the node's peak memory is {node.PeakBytes >> 20} MiB");
        return 0;

        int Number(string name, int fallback) =>
            options.TryGetValue(name, out string? text) ? int.Parse(text, CultureInfo.InvariantCulture) : fallback;

        (double, double, long) MedianOf(SqlServers server, Step step) => results.Where(each => each.Server == server && each.Step == step)
            .OrderBy(static each => each.Seconds)
                .Select(each => (1_000 * each.Seconds / step.Count, 1_000 * each.Cpu / step.Count, each.Rows))
            .ElementAt(runs / 2);
    }

    private static IEnumerable<Step> ListSteps(SearchCorpus corpus, int documents)
    {
        yield return new Step("build", 1, static session => ExecuteAsync(session, "create index by_words on documents using gin (words)"));
        Step[] searches = Array.ConvertAll(corpus.ListQueries(QueriesOfKind), static each => new Step(each.Kind, each.Queries.Length,
            session => RepeatAsync(session, Search, each.Queries.Select(static text => new object[] { text }))));
        Step[] again = Array.ConvertAll(searches, static step => step with { Name = $"{step.Name}, warm", IsWarm = true });
        foreach (Step step in searches.Concat(again))
            yield return step;

        int batches = Math.Clamp(documents / 10 / BatchDocuments, 1, 500), singles = 10 * batches;
        yield return new Step($"insert of {BatchDocuments}", batches, session => RepeatAsync(session,
            "insert into documents select $1 + number - 1, body from unnest($2) with ordinality b (body, number)",
            Enumerable.Range(0, batches).Select(batch => documents + (batch * BatchDocuments)).Select(first =>
                new object[] { first, Enumerable.Range(first, BatchDocuments).Select(corpus.DocumentAt).ToArray() })));
        yield return new Step("insert of 1", singles, session => RepeatAsync(session, "insert into documents values ($1, $2)",
            Enumerable.Range(documents + (batches * BatchDocuments), singles).Select(id => new object[] { id, corpus.DocumentAt(id) })));
    }

    /// <summary>Waits until the server's background work, such as the compaction of a new index, has ended, for up to a minute.</summary>
    private static async Task UntilIdleAsync(SqlServers server)
    {
        for (int second = 0; second < 60; second++)
        {
            TimeSpan before = server.CpuTime;
            await Task.Delay(TimeSpan.FromSeconds(1));
            if (server.CpuTime - before < TimeSpan.FromSeconds(0.1))
                return;
        }
    }

    private static async Task LoadAsync(SqlServers server, SearchCorpus corpus, int documents)
    {
        await using NpgsqlConnection session = new(server.ConnectionString());
        await session.OpenAsync();
        await ExecuteAsync(session, "begin");
        await ExecuteAsync(session, """
            create table documents (id bigint primary key, body text,
                words tsvector generated always as (to_tsvector('english', body)) stored)
            """);
        await using (NpgsqlBinaryImporter rows = await session.BeginBinaryImportAsync("copy documents (id, body) from stdin binary"))
        {
            for (int id = 0; id < documents; id++)
                await rows.WriteRowAsync(CancellationToken.None, (long)id, corpus.DocumentAt(id));
            await rows.CompleteAsync();
        }

        await ExecuteAsync(session, "commit");
    }

    private static Task<long> ExecuteAsync(NpgsqlConnection session, string text) => RepeatAsync(session, text, [[]]);

    /// <returns>The number of rows that all executions have returned.</returns>
    [System.Diagnostics.CodeAnalysis.SuppressMessage("Security", "CA2100", Justification = "The statements are the benchmark's own.")]
    private static async Task<long> RepeatAsync(NpgsqlConnection session, string text, IEnumerable<object[]> executions)
    {
        long rows = 0;
        foreach (object[] values in executions)
        {
            await using NpgsqlCommand command = new(text, session);
            command.Parameters.AddRange(Array.ConvertAll(values, static value => new NpgsqlParameter { Value = value }));
            if (values.Length > 0)
                await command.PrepareAsync();
            await using NpgsqlDataReader reader = await command.ExecuteReaderAsync();
            while (await reader.ReadAsync())
                rows++;
        }

        return rows;
    }
}
