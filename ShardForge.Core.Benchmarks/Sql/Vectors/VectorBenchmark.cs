using System.Diagnostics;
using System.Globalization;
using Npgsql;
using Pgvector;
using ShardForge.Benchmarks.Sql.Servers;

namespace ShardForge.Benchmarks.Sql.Vectors;

/// <summary>Measures the recall and the speed of vector search on ShardForge, and on PostgreSQL with pgvector, over the wire.</summary>
/// <remarks><code>
/// vectors [--rows=60000] [--nodes=1,3] [--alone] [--libraries] [--plot=FILE.svg] [--images=FOLDER | --file=FLOATS --dimensions=N]
/// </code></remarks>
internal sealed class VectorBenchmark(string[] args)
{
    private const string Peer = "pgvector", Searches = "a query", Tenth = "a query on a tenth of the rows";
    private const int DefaultBreadth = 40, BatchRows = 100, SingleRows = 300, ExactQueries = 10;
    private const int WarmRounds = 4, WideDimensions = 1_536, Updates = 200;

    private readonly Dictionary<string, string> _options = args.Select(static arg => arg.TrimStart('-').Split('=', 2))
        .ToDictionary(static parts => parts[0], static parts => parts[^1], StringComparer.Ordinal);

    private readonly Dictionary<(string Product, string Step), (double Wall, double Cpu)> _times = [];
    private readonly List<RecallPoint> _points = [];

    private VectorData Data => field ??= _options.TryGetValue("file", out string? path)
        ? VectorData.OfFile(path, Number("dimensions", 384), Number("rows", 60_000))
        : VectorData.OfImages(_options.GetValueOrDefault("images", "/usr/share/datasets/fashion-mnist"), Number("rows", 60_000));

    public async Task<int> RunAsync()
    {
        foreach (string count in _options.GetValueOrDefault("nodes", "1,3").Split(',', StringSplitOptions.RemoveEmptyEntries))
        {
            using NodeProcesses nodes = await NodeProcesses.StartAsync(int.Parse(count, CultureInfo.InvariantCulture));
            await new Trial(this, nodes, count == "1" ? "ShardForge" : $"ShardForge on {count} nodes").RunAsync();
        }

        // pgvector builds its graph several times faster if that fits into this memory.
        using (PostgresProcesses? postgres = _options.ContainsKey("alone") ? null
            : PostgresProcesses.TryStart(count: 1, "maintenance_work_mem=4GB", "jit=off"))
        {
            if (postgres is not null)
                await new Trial(this, postgres, Peer).RunAsync();
        }

        foreach (((string product, string step), (double wall, double cpu)) in _times.Where(static each => each.Key.Product != Peer))
        {
            if (_times.TryGetValue((Peer, step), out (double Wall, double Cpu) peer))
                Print($"{product}, {step}: {peer.Wall / wall:0.00} times pgvector's speed, and {peer.Cpu / cpu:0.00} by CPU time");
        }

        if (_options.TryGetValue("plot", out string? plot))
            await File.WriteAllTextAsync(plot, RecallPlot.Draw(_points));
        return 0;
    }

    private int Number(string name, int otherwise) =>
        _options.TryGetValue(name, out string? text) ? int.Parse(text, CultureInfo.InvariantCulture) : otherwise;

    private static void Print(FormattableString line) => Console.WriteLine(FormattableString.Invariant(line));

    /// <summary>All steps on one product. One client takes turns among its nodes.</summary>
    private sealed class Trial(VectorBenchmark benchmark, SqlServers servers, string product)
    {
        private readonly List<NpgsqlConnection> _sessions = [];
        private readonly VectorData _data = benchmark.Data;

        public async Task RunAsync()
        {
            await using (NpgsqlDataSource first = NpgsqlDataSource.Create(servers.ConnectionString() + ";Timeout=120"))
                await first.CreateCommand("create extension vector").ExecuteNonQueryAsync();
            await ConnectAsync();
            if (benchmark._options.ContainsKey("libraries"))
                await MeasureLibrariesAsync();
            else if (servers.Ports.Count == 1)
                await MeasureAllAsync();
            else
                await MeasureSearchAsync();
            await DisconnectAsync();
        }

        private async Task ConnectAsync()
        {
            foreach (int node in Enumerable.Range(0, servers.Ports.Count))
            {
                NpgsqlDataSourceBuilder builder = new(servers.ConnectionString(node) + ";Timeout=120;Max Auto Prepare=20");
                builder.UseVector();
                _sessions.Add(await builder.Build().OpenConnectionAsync());
            }
        }

        private async Task DisconnectAsync()
        {
            foreach (NpgsqlConnection session in _sessions)
                await session.DisposeAsync();
            _sessions.Clear();
        }

        private async Task MeasureLibrariesAsync()
        {
            await LoadAsync("items", _data.Count);
            await TimeAsync("building the index", 1, () => IndexAsync("items"));
            await UntilIdleAsync();
            await DisconnectAsync();
            if (servers is NodeProcesses nodes)
                await nodes.RestartAsync();
            await ConnectAsync();
            await TimeAsync("a query in a new process", _data.Other.Count, () => SearchAsync("items", "true", _data.Other.Count));
            for (int round = 0; round < WarmRounds; round++)
                await SearchAsync("items", "true", _data.Other.Count);
            await MeasureBreadthAsync(DefaultBreadth);
            await foreach ((string name, double read, long returned) in new LibraryQueries(_sessions[0]).CountRowsAsync(_data))
                Print($"{product}, {name}: {read:0} rows read, {returned} returned");

            // PostgreSQL adds a row to the graph again unless the new version fits into its page.
            await ExecuteAsync($"""
                create table wide (id int primary key, part int, embedding vector({WideDimensions})) with (fillfactor = 40);
                insert into wide select i, 0, array(select random() from generate_series(1, {WideDimensions}) where i > 0)
                from generate_series(1, {SingleRows}) i
                """);
            await IndexAsync("wide");
            await UpdateAsync();
            await TimeAsync($"updating a column beside a vector({WideDimensions})", SingleRows * Updates, UpdateAsync, settles: true);

            async Task UpdateAsync()
            {
                for (int round = 0; round < Updates; round++)
                    await ExecuteAsync("update wide set part = part + 1");
            }
        }

        private async Task MeasureSearchAsync()
        {
            await LoadAsync("items", _data.Count);
            await IndexAsync("items");
            await SearchAsync("items", "true", _data.Other.Count);
            await UntilIdleAsync();
            await MeasureBreadthAsync(DefaultBreadth);
        }

        private async Task MeasureAllAsync()
        {
            // The small table also warms the servers up.
            await LoadAsync("tenth", _data.Count / 10);
            await SearchAsync("tenth", "true", 3 * ExactQueries);
            await IndexAsync("tenth");
            await SearchAsync("tenth", "true", _data.Other.Count);
            await LoadAsync("items", _data.Count);
            await UntilIdleAsync();
            await SearchAsync("items", "true", 2);
            await TimeAsync("an exact search", ExactQueries, () => SearchAsync("items", "true", ExactQueries));
            await TimeAsync("building the index", 1, () => IndexAsync("items"));
            await UntilIdleAsync();
            await SearchAsync("items", "true", _data.Other.Count);
            foreach (int breadth in benchmark._options.ContainsKey("plot") ? [10, 20, DefaultBreadth, 80, 160] : (int[])[DefaultBreadth])
                await MeasureBreadthAsync(breadth);
            await ExecuteAsync("reset hnsw.ef_search");
            await SearchAsync("tenth", "true", VectorData.Queries);
            double tenth = await TimeAsync(Tenth, _data.Other.Count, () => SearchAsync("tenth", "true", _data.Other.Count));
            Print($"{product}: ten times the rows take {benchmark._times[(product, Searches)].Cpu / tenth:0.00} times the CPU time");
            await MeasureRecallAsync("a filter that passes 10 %", "part < 10", static id => id % 100 < 10);
            await MeasureRecallAsync("a filter that passes 1 %", "part = 7", static id => id % 100 == 7);
            await ExecuteAsync("delete from items where id % 2 = 1");
            await MeasureRecallAsync("half the rows deleted", "true", static id => id % 2 == 0);
            await UntilIdleAsync();

            // The time includes the work that the inserts leave to the background.
            await InsertAsync(first: 0, _data.Other.Count, BatchRows, "tenth");
            await InsertAsync(first: _data.Other.Count, SingleRows, batchRows: 1, "tenth");
            await TimeAsync($"inserting a row, {BatchRows} at a time", _data.Other.Count,
                () => InsertAsync(first: 0, _data.Other.Count, BatchRows, "items"), settles: true);
            await TimeAsync("inserting a row alone", SingleRows,
                () => InsertAsync(first: _data.Other.Count, SingleRows, batchRows: 1, "items"), settles: true);
        }

        private async Task MeasureBreadthAsync(int breadth)
        {
            List<int[]> found = [];
            await ExecuteAsync($"set hnsw.ef_search = {breadth}");
            double cpu = await TimeAsync(breadth == DefaultBreadth ? Searches : $"a query with ef_search {breadth}", _data.Other.Count,
                async () => found = await SearchAsync("items", "true", _data.Other.Count));
            RecallPoint point = new(product, breadth, _data.RecallOf(found, static _ => true), 1_000 / cpu);
            Print($"{product}, recall with ef_search {breadth}: {point.Recall:0.000}");
            if (servers.Ports.Count == 1)
                benchmark._points.Add(point);
        }

        private async Task MeasureRecallAsync(string name, string condition, Func<int, bool> passes)
        {
            List<int[]> found = [];
            await TimeAsync($"a query with {name}", VectorData.Queries,
                async () => found = await SearchAsync("items", condition, VectorData.Queries));
            double rows = found.Average(static ids => ids.Length);
            Print($"{product}, recall with {name}: {_data.RecallOf(found, passes):0.000}, {rows:0.0} rows");
        }

        /// <returns>The servers' CPU time for each of the <paramref name="count"/> operations, in milliseconds.</returns>
        private async Task<double> TimeAsync(string step, int count, Func<Task> work, bool settles = false)
        {
            (TimeSpan before, long begun) = (servers.CpuTime, Stopwatch.GetTimestamp());
            await work();
            double wall = Stopwatch.GetElapsedTime(begun).TotalMilliseconds / count;
            if (settles)
                await UntilIdleAsync();
            double cpu = (servers.CpuTime - before).TotalMilliseconds / count;
            benchmark._times[(product, step)] = (wall, cpu);
            Print($"{product}, {step}: {wall:0.000} ms, CPU {cpu:0.000} ms");
            return cpu;
        }

        private async Task LoadAsync(string table, int count)
        {
            await ExecuteAsync($"create table {table} (id int primary key, part int, embedding vector({_data.Dimensions}))");
            await using (NpgsqlBinaryImporter copy = await _sessions[0].BeginBinaryImportAsync($"copy {table} from stdin (format binary)"))
            {
                for (int id = 0; id < count; id++)
                    await copy.WriteRowAsync(CancellationToken.None, id, id % 100, new Vector(_data.RowAt(id)));
                await copy.CompleteAsync();
            }

            await ExecuteAsync($"vacuum analyze {table}");
        }

        private Task IndexAsync(string table) => ExecuteAsync($"create index on {table} using hnsw (embedding vector_l2_ops)");

        private async Task InsertAsync(int first, int count, int batchRows, string table)
        {
            string rows = string.Join(", ", Enumerable.Range(0, batchRows).Select(static i => $"(${(2 * i) + 1}, 0, ${(2 * i) + 2})"));
            foreach (int[] numbers in Enumerable.Range(first, count).Chunk(batchRows))
            {
                await using NpgsqlCommand insert = new($"insert into {table} values {rows}", _sessions[0]);
                foreach (int number in numbers)
                {
                    // pgvector adds an equal vector to an existing node of its graph, so each row gets its own.
                    float[] numbersOfRow = [.. _data.Other[number % _data.Other.Count]];
                    numbersOfRow[0] += number < _data.Other.Count ? 0 : numbersOfRow.Max() / 10;
                    insert.Parameters.AddWithValue(_data.Count + number);
                    insert.Parameters.AddWithValue(new Vector(numbersOfRow));
                }

                await insert.ExecuteNonQueryAsync();
            }
        }

        private async Task<List<int[]>> SearchAsync(string table, string condition, int count)
        {
            List<int[]> found = [];
            string text = $"select id from {table}{(condition == "true" ? "" : $" where {condition}")} order by embedding <-> $1 limit 10";
            for (int query = 0; query < count; query++)
            {
                await using NpgsqlCommand search = new(text, _sessions[query % _sessions.Count]);
                search.Parameters.AddWithValue(new Vector(_data.Other[query]));
                await using NpgsqlDataReader reader = await search.ExecuteReaderAsync();
                List<int> ids = [];
                while (await reader.ReadAsync())
                    ids.Add(reader.GetInt32(0));
                found.Add([.. ids]);
            }

            return found;
        }

        private async Task ExecuteAsync(string text)
        {
            await using NpgsqlCommand command = new(text, _sessions[0]);
            await command.ExecuteNonQueryAsync();
        }

        /// <summary>Waits until the servers have used less than 3 % of a CPU each for a second, or for a minute at most.</summary>
        private async Task UntilIdleAsync()
        {
            for (int seconds = 0; seconds < 60; seconds++)
            {
                TimeSpan before = servers.CpuTime;
                await Task.Delay(TimeSpan.FromSeconds(1));
                if ((servers.CpuTime - before).TotalSeconds < 0.03 * servers.Ports.Count)
                    return;
            }
        }
    }
}
