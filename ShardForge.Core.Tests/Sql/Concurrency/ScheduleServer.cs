using System.Data;
using System.Diagnostics;
using Npgsql;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>The sessions of schedules on one server or cluster, in a schema of their own. It runs one step at a time.</summary>
internal sealed class ScheduleServer(string deadlockTimeout) : IAsyncDisposable
{
    /// <summary>A statement that neither ends nor is blocked within this time hangs. It is far above what a busy machine needs.</summary>
    private static readonly TimeSpan s_hangLimit = TimeSpan.FromSeconds(60);

    /// <summary>A server that does not report blockers is taken to block a statement that it has not answered for so long.</summary>
    private static readonly TimeSpan s_quietPeriod = TimeSpan.FromMilliseconds(TestSettings.Number("SHARDFORGE_QUIET_MS", 200));

    private readonly string _schema = $"schedules_{Guid.NewGuid():N}";
    private readonly List<NpgsqlConnection> _connections = [];
    private readonly List<string> _pids = [];
    private readonly SortedDictionary<int, Running> _running = [];
    private bool _hasOriginalTables;

    public bool ReportsBlockers { get; private set; }

    /// <summary>The process ids of the sessions, in their order.</summary>
    public IReadOnlyList<string> Pids => _pids;

    public bool HasWaiters => _running.Count > 0;

    private NpgsqlConnection Observer => _connections[^1];

    /// <param name="nodes">Connection strings. The sessions are spread over them.</param>
    /// <param name="deadlockTimeout">The value of <c>deadlock_timeout</c>.</param>
    public static async Task<ScheduleServer> ConnectAsync(string[] nodes, string deadlockTimeout)
    {
        ScheduleServer server = new(deadlockTimeout);
        for (int i = 0; i <= ScheduleGenerator.SessionsMax; i++)
        {
            server._connections.Add(new($"{nodes[i % nodes.Length]};Pooling=false;Timeout=60;Command Timeout=300"));
            string pid = await server.OpenAsync(server._connections[i]);
            if (i < ScheduleGenerator.SessionsMax)
                server._pids.Add(pid);
        }

        // Older releases of ShardForge have a pg_blocking_pids that is always empty. They lack this function.
        Step probe = new(0, "select pg_isolation_test_session_is_blocked(0, '{}')");
        server.ReportsBlockers = (await ExecuteAsync(server.Observer, probe, default)).IsSuccess;
        return server;
    }

    private async Task<string> OpenAsync(NpgsqlConnection connection)
    {
        await connection.OpenAsync();
        await QueryAsync(connection, $"set search_path = {_schema}; set deadlock_timeout = '{deadlockTimeout}'");
        return (await QueryAsync(connection, "select pg_backend_pid()")).Rows[0][0];
    }

    public bool IsWaiting(int session) => _running.ContainsKey(session);

    /// <summary>Runs a query outside of the schedule's sessions.</summary>
    public async Task<List<string[]>> ObserveAsync(string sql) => (await QueryAsync(Observer, sql)).Rows;

    /// <summary>Puts the tables into the state in which every schedule begins.</summary>
    public async Task ResetAsync()
    {
        for (int i = 0; i < _pids.Count; i++)
        {
            if (_connections[i].State != ConnectionState.Open)
                _pids[i] = await OpenAsync(_connections[i]);
        }

        if (!_hasOriginalTables)
            await ObserveAsync($"drop schema if exists {_schema} cascade; create schema {_schema}; {ScheduleGenerator.Tables}");
        _hasOriginalTables = true;
        await ObserveAsync(ScheduleGenerator.Rows);
    }

    /// <summary>Runs recorded steps in the same order. After a difference, a step is put off while its session waits.</summary>
    public async Task<List<Round>> ReplayAsync(IReadOnlyList<Round> recorded)
    {
        await ResetAsync();
        List<Round> left = [.. recorded.SkipLast(1)], rounds = [];
        bool isSame = true;
        while (left.Count > 0 || HasWaiters)
        {
            int next = left.FindIndex(round => !IsWaiting(round.Step.Session));
            if (next < 0)
            {
                rounds.Add(await AwaitWaitersAsync(rounds[^1].Step));
                continue;
            }

            rounds.Add(await StepAsync(left[next].Step, isSame ? left[next] : null));
            isSame &= rounds[^1].Matches(left[next]);
            left.RemoveAt(next);
        }

        rounds.Add(await StepAsync(recorded[^1].Step, recorded[^1]));
        return rounds;
    }

    /// <summary>Starts a statement, and returns when every running statement has ended or is blocked without a deadlock.</summary>
    /// <param name="step">A step of a session that does not wait.</param>
    /// <param name="expected">What PostgreSQL did, if it is known. Statements that ended there are given time before anybody asks.</param>
    public async Task<Round> StepAsync(Step step, Round? expected = null)
    {
        _hasOriginalTables &= step.Kind != StepKind.SchemaChange;
        CancellationTokenSource cancel = new();
        _running.Add(step.Session, new Running(step, ExecuteAsync(_connections[step.Session], step, cancel.Token), cancel));
        if (expected is not null)
        {
            await WaitAsync(Task.WhenAll(expected.Answers.Where(answer => !answer.IsWaiting && IsWaiting(answer.Step.Session))
                .Select(answer => _running[answer.Step.Session].Answer)), ReportsBlockers ? s_quietPeriod : 10 * s_quietPeriod);
        }

        long begun = Stopwatch.GetTimestamp();
        while (!await IsAtRestAsync())
        {
            if (Stopwatch.GetElapsedTime(begun) > s_hangLimit)
                return await CancelAsync(step);
        }

        return Collect(step);
    }

    public async ValueTask DisposeAsync()
    {
        foreach (NpgsqlConnection connection in _connections.SkipLast(1))
            await connection.DisposeAsync();
        await ObserveAsync($"drop schema if exists {_schema} cascade");
        await Observer.DisposeAsync();
    }

    private async Task<bool> IsAtRestAsync()
    {
        int[] sessions = [.. _running.Where(static each => !each.Value.Answer.IsCompleted).Select(static each => each.Key)];
        if (sessions.Length == 0)
            return true;
        Task<Task<Answer>> any = Task.WhenAny(sessions.Select(session => _running[session].Answer));
        if (await WaitAsync(any, ReportsBlockers ? TimeSpan.FromMilliseconds(1) : s_quietPeriod))
            return false;
        if (!ReportsBlockers)
            return true;

        // The calls for several sessions are not one atomic look, so two looks have to agree.
        string question = $"select {string.Join(", ", sessions.Select(session => $"pg_blocking_pids({_pids[session]})"))}";
        string[] blockers = (await ObserveAsync(question))[0];
        if (!AreBlockedWithoutCycle(sessions, blockers))
            return false;
        string[] again = sessions.Length == 1 ? blockers : (await ObserveAsync(question))[0];
        return blockers.SequenceEqual(again) && !any.IsCompleted;
    }

    /// <summary>A cycle is no state of rest: the deadlock detector is about to break it.</summary>
    private bool AreBlockedWithoutCycle(int[] sessions, string[] blockers)
    {
        Dictionary<int, int[]> edges = sessions.Zip(blockers).ToDictionary(
            static pair => pair.First,
            pair => pair.Second.Trim('{', '}').Split(',').Select(pid => _pids.IndexOf(pid)).Where(static other => other >= 0).ToArray());

        if (edges.Values.Any(static others => others.Length == 0))
            return false;
        while (edges.Where(edge => !edge.Value.Any(edges.ContainsKey)).Select(static edge => edge.Key).ToList() is [int free, ..])
            edges.Remove(free);
        return edges.Count == 0;
    }

    /// <summary>No session is left that could release a lock, so the waiters end by themselves or hang.</summary>
    private async Task<Round> AwaitWaitersAsync(Step last) =>
        await WaitAsync(Task.WhenAny(_running.Values.Select(static each => each.Answer)),
            ReportsBlockers ? s_hangLimit : 25 * s_quietPeriod) ? Collect(last) : await CancelAsync(last);

    private async Task<Round> CancelAsync(Step step)
    {
        foreach (Running running in _running.Values)
            await running.Cancel.CancelAsync();
        await Task.WhenAll(_running.Values.Select(static running => running.Answer));
        return Collect(step);
    }

    private Round Collect(Step step)
    {
        List<Answer> answers = [];
        foreach ((int session, Running running) in _running.ToList())
        {
            answers.Add(running.Answer.IsCompleted ? running.Answer.GetAwaiter().GetResult() : new Answer(running.Step, Answer.Waits));
            if (answers[^1].IsWaiting)
                continue;
            running.Cancel.Dispose();
            _running.Remove(session);
        }

        return new Round(step, answers);
    }

    private static async Task<bool> WaitAsync(Task task, TimeSpan limit)
    {
        await task.WaitAsync(limit).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        return task.IsCompleted;
    }

    private static async Task<Answer> ExecuteAsync(NpgsqlConnection connection, Step step, CancellationToken cancellationToken)
    {
        // Npgsql closes a connection after an internal error of the server.
        if (connection.State != ConnectionState.Open)
            return new Answer(step, "ERROR 08003");
        try
        {
            (List<string[]> rows, int count) = await QueryAsync(connection, step.Sql, cancellationToken);
            IEnumerable<string> shown = rows.Select(static row => $"({string.Join(',', row)})").Order(StringComparer.Ordinal);
            return new Answer(step, string.Join(' ', shown.Prepend(count < 0 ? "ok" : $"changed {count}")));
        }
        catch (PostgresException error)
        {
            return new Answer(step, $"ERROR {error.SqlState}", error.MessageText);
        }
        catch (OperationCanceledException)
        {
            return new Answer(step, Answer.Hangs);
        }
    }

    private static async Task<(List<string[]> Rows, int Count)> QueryAsync(
        NpgsqlConnection connection, string sql, CancellationToken cancellationToken = default)
    {
        await using NpgsqlCommand command = new(sql, connection) { AllResultTypesAreUnknown = true };
        await using NpgsqlDataReader reader = await command.ExecuteReaderAsync(cancellationToken);
        List<string[]> rows = [];
        do
        {
            while (await reader.ReadAsync(cancellationToken))
                rows.Add([.. Enumerable.Range(0, reader.FieldCount).Select(i => reader.IsDBNull(i) ? "null" : reader.GetString(i))]);
        }
        while (await reader.NextResultAsync(cancellationToken));
        return (rows, reader.RecordsAffected);
    }

    private sealed record Running(Step Step, Task<Answer> Answer, CancellationTokenSource Cancel);
}
