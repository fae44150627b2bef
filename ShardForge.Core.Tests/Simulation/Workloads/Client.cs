namespace ShardForge.Tests.Simulation;

/// <summary>What a call does, which decides how it may fail (<see cref="ErrorJudge"/>).</summary>
[Flags]
internal enum CallKind
{
    Reads = 0,
    Writes = 1,

    /// <summary>It is a single call of the key-value API, so it must end in time.</summary>
    Bounded = 2,

    /// <summary>Its token is cancelled after a random time.</summary>
    Impatient = 4,

    /// <summary>It runs until its token is cancelled at the end of the run.</summary>
    Endless = 8,

    MayConflict = 16,
    MayDeadlock = 32,
    MayViolateConstraint = 64,

    /// <summary>It runs under <c>statement_timeout</c> or <c>lock_timeout</c>.</summary>
    MayTimeOut = 128,

    /// <summary>It runs SQL statements, which <see cref="Interruptions"/> may give up.</summary>
    Sql = 256,

    /// <summary>It may not fit the objects and rows that exist when it runs.</summary>
    MayBeInvalid = 512,

    /// <summary>It sends requests to the store of the backups.</summary>
    UsesStore = 1_024,
}

/// <summary>One caller inside a process of the application. It traces its calls, and has their errors and times judged.</summary>
internal sealed class Client(World world, NodeProcess node, string role, Dice dice)
{
    private readonly CancellationTokenSource _stopping = new();
    private ISqlSession? _session;

    public string Name { get; } = $"{node.Process.Name}/{role}";

    public NodeProcess Node => node;

    public ShardForgeCluster Db => node.Db!;

    public Dice Dice => dice;

    /// <summary>Whether the client sends its SQL to some node by PostgreSQL's protocol, and not to its own by ADO.NET.</summary>
    public bool UsesWire { get; init; } = dice.OneIn(3);

    /// <summary>Whether the client's sessions over the wire also listen, so that the loss of their feed ends them.</summary>
    public bool Listens { get; } = dice.OneIn(8);

    /// <summary>The call in progress, or null.</summary>
    public string? Running { get; private set; }

    /// <summary>The error of the last call, or null.</summary>
    public Exception? LastError { get; private set; }

    public bool IsStopping => _stopping.IsCancellationRequested || node.IsStopping;

    public void Stop() => _stopping.Cancel();

    /// <summary>Adds what a call has seen to the trace.</summary>
    public void Note(string text) => Report.Detail(text, Name);

    /// <summary>Waits in the middle of a transaction, so that faults find some open.</summary>
    public Task LingerAsync() => Task.Delay(dice.AnyScale(0.5, 300));

    public async Task RepeatAsync(Func<Client, Task> step)
    {
        await Pace.ThinkAsync(dice);
        while (!IsStopping)
        {
            await step(this);

            // An application often retries at once, while its node is still clearing up after the failed call.
            await (LastError is not (null or OperationCanceledException) && dice.OneIn(2) ? Task.Delay(1) : Pace.ThinkAsync(dice));
        }

        await CloseSessionAsync();
    }

    /// <summary>Makes a call. If its outcome is unknown, the client may go on to resolve it, and then has no result.</summary>
    public async Task<Outcome> CallAsync(string what, CallKind kind, Func<CancellationToken, Task> call)
    {
        // Some calls are given up in the middle of their ordinary course, and the others only if a fault holds them up.
        using CancellationTokenSource? patience = !kind.HasFlag(CallKind.Impatient) ? null
            : new(dice.OneIn(3) ? dice.Milliseconds(1, 10) : dice.AnyScale(15, 700));
        CancellationToken token = patience?.Token ?? (kind.HasFlag(CallKind.Endless) ? _stopping.Token : CancellationToken.None);
        (TimeSpan begun, TimeSpan paused) = (Scheduler.RunningTime, node.Process.PausedFor);
        (Running, LastError) = (what, null);
        Note(what);
        try
        {
            await call(token);
        }
        catch (Exception error)
        {
            LastError = error;
        }

        Running = null;
        string code = LastError is null ? "done" : ErrorJudge.CodeOf(LastError);
        Note(LastError is null ? "is done" : $"fails with {code}: {LastError.Message}");
        Report.Count($"calls {code}");
        if (LastError is not null && !ErrorJudge.Allows(this, kind, code, ErrorJudge.Since(begun), token.IsCancellationRequested))
            Report.Fail(
                $"{Name} {what}, and gets an error ({code}) that the faults do not explain ({ErrorJudge.Since(begun)}): {LastError}");

        // The manual allows twice the timeout on a node without a majority.
        TimeSpan took = Scheduler.RunningTime - begun - (node.Process.PausedFor - paused);
        if (kind.HasFlag(CallKind.Bounded) && took > 2.2 * world.Plan.OperationTimeout && !ErrorJudge.Since(begun).HasFlag(Effects.Delay))
            Report.Fail($"{Name} {what}, which takes {took.TotalSeconds:0.0} s although the timeout is {world.Plan.OperationTimeout}.");
        return LastError switch
        {
            null => Outcome.Done,
            OutcomeUnknownException unknown when !kind.HasFlag(CallKind.Endless) && dice.OneIn(2) => await ResolveAsync(unknown),
            _ => code is ErrorJudge.UnknownOutcome or ErrorJudge.LostConnection or ErrorJudge.Cancelled ? Outcome.Unknown : Outcome.NotDone,
        };
    }

    /// <summary>
    /// Runs statements in the client's session, which it keeps for as long as it works. An error rolls the transaction back.
    /// </summary>
    public async Task<Outcome> SqlAsync(string what, CallKind kind, Func<ISqlSession, Task> work)
    {
        Outcome outcome = await CallAsync(what, kind | CallKind.Sql, async _ => await work(_session ??= await OpenSessionAsync()));
        if (LastError is not { } error || _session is null)
            return outcome;
        bool isUsable = ErrorJudge.CodeOf(error) is not (ErrorJudge.LostConnection or "57P01") && !node.IsStopping
            && await CallAsync("rolls back", (kind & CallKind.MayTimeOut) | CallKind.Sql, _ => _session.QueryAsync("rollback"))
                == Outcome.Done;
        if (!isUsable)
            await CloseSessionAsync();
        LastError = error;
        return outcome;
    }

    public async Task CloseSessionAsync()
    {
        (ISqlSession? session, _session) = (_session, null);
        await (session?.DisposeAsync() ?? default);
    }

    private async Task<Outcome> ResolveAsync(OutcomeUnknownException unknown)
    {
        bool hasCommitted = false;
        Outcome asked = await CallAsync(
            "resolves the outcome", CallKind.Writes | CallKind.Endless, async token => hasCommitted = await unknown.ResolveAsync(token));
        LastError = unknown;
        return asked != Outcome.Done ? Outcome.Unknown : hasCommitted ? Outcome.Done : Outcome.NotDone;
    }

    /// <summary>Connects to some node by PostgreSQL's protocol. Each further name and value at startup ends with a zero.</summary>
    public Task<WireSession> OpenWireAsync(string parameters = "", string user = "shardforge", string database = "shardforge") =>
        WireSession.OpenAsync(node.Transport, ChooseServer().Host, parameters, user, database);

    private Machine ChooseServer() =>
        !world.KeepsSessionsLocal && Array.FindAll(world.Serving, static each => each.Node is { IsOpen: true }) is [_, ..] open
            ? dice.Pick(open) : node.Machine;

    private async Task<ISqlSession> OpenSessionAsync()
    {
        if (!UsesWire)
            return new AdoSession(await Db.Sql.OpenConnectionAsync(), isImpatient: true);
        WireSession session = await OpenWireAsync();
        _session = session;
        if (Listens)
            await _session.QueryAsync("listen quiet");
        session.Interrupt = () => Report.Watch(InterruptAsync(session));
        return session;
    }

    private async Task InterruptAsync(WireSession session)
    {
        string how = dice.Pick("cancels", "cancels", "terminates", "closes");
        Note($"{how} session {session.ProcessId}");
        try
        {
            await (how switch
            {
                "cancels" => session.CancelAsync(node.Transport, ChooseServer().Host),
                "terminates" => Db.Admin.CancelSessionAsync(session.ProcessId, terminates: true),
                _ => session.DisposeAsync().AsTask(),
            });
        }
        catch (Exception error) when (error is IOException or ShardForgeException or InvalidOperationException
            or OperationCanceledException)
        {
            Note($"may not have interrupted its session: {error.Message}");
        }
    }
}
