using ShardForge.Follow.Changes;
using ShardForge.Follow.Connections;
using ShardForge.Follow.Schemas;

namespace ShardForge.Follow;

/// <summary>One call of a <see cref="Follower"/>: repeats attempts until one succeeds, and remembers what outlasts them.</summary>
internal sealed class Operation(Endpoint? from, Endpoint to, FollowOptions options, CancellationToken cancellationToken)
{
    private const int CopiesForMisfitsMax = 3;

    private static readonly TimeSpan s_retryFirst = TimeSpan.FromMilliseconds(100), s_retryMax = TimeSpan.FromSeconds(5);

    private readonly string _id = Guid.NewGuid().ToString("N")[..8];
    private readonly Dictionary<(uint Table, string Shape), int> _misfits = [];
    private IReadOnlyList<string> _recopy = options.Recopy;
    private MisfitException? _misfit;
    private string? _name, _said;
    private int _attempts;
    private bool _hasConnected;

    public FollowOptions Options => options;

    public CancellationToken CancellationToken => cancellationToken;

    /// <summary>Logs a message, unless it repeats the last one.</summary>
    public void Say(string message)
    {
        if (message != _said && message.Length > 0)
            options.Log?.Invoke(_said = message);
    }

    /// <summary>Runs attempts with both databases.</summary>
    public Task<T> RunAsync<T>(Func<Attempt, Task<T>> work) => RetryAsync(async (owner, watchdog) =>
    {
        Endpoint endpoint = from ?? throw new InvalidOperationException("This operation needs the address of the source.");
        await using Link target = await watchdog.OpenAsync(to, FollowState.LabelOf(owner));
        await using Link source = await watchdog.OpenAsync(endpoint, $"shardforge follow {owner} reader");
        _hasConnected = true;
        Attempt attempt = new(source, target, owner, options, watchdog.CancellationToken);
        try
        {
            return await work(attempt);
        }
        catch (FollowException error) when (error is ServerException { IsTransient: false } or { InnerException: ServerException }
            && attempt.SourceSchema is not null)
        {
            // If DDL has caused the error, the next attempt names the difference.
            await using Link other = await attempt.OpenReaderAsync(endpoint, cancellationToken);
            if (!(await DatabaseSchema.ReadAsync(other)).IsSameAs(attempt.SourceSchema))
                throw new RestartException();
            throw;
        }
    });

    /// <summary>Runs attempts with only the target. They get its session and their name as an owner.</summary>
    public Task<T> RunOnTargetAsync<T>(Func<Link, string, Task<T>> work) => RetryAsync(async (owner, watchdog) =>
    {
        await using Link target = await watchdog.OpenAsync(to, FollowState.LabelOf(owner));
        _hasConnected = true;
        return await work(target, owner);
    });

    /// <summary>Starts or resumes following: checks, takes the target over, and copies what is missing.</summary>
    /// <param name="attempt">The attempt.</param>
    /// <param name="yields">Whether to wait while a later command works on the target, instead of taking it back.</param>
    /// <returns>False if the target has been finished or abandoned.</returns>
    public async Task<bool> PrepareAsync(Attempt attempt, bool yields)
    {
        FollowState? state = await FollowState.ReadAsync(attempt.Target);
        while (yields && _name is not null && state is { Stage: Stage.Active } && !state.Owner.StartsWith(_id, StringComparison.Ordinal)
            && await state.IsOwnerConnectedAsync(attempt.Target))
        {
            Say("Another command works on the target. This one goes on when that has ended.");
            await Task.Delay(TimeSpan.FromSeconds(0.5), cancellationToken);
            state = await FollowState.ReadAsync(attempt.Target);
        }

        if (_name is not null && state?.Name != _name)
        {
            // This operation may have created its slot after the other command had looked for it.
            await new Publisher(attempt.Source, _name).DropAsync(cancellationToken);
            return false;
        }

        if (state is { Stage: Stage.Finished or Stage.Abandoned })
            return false;
        await (state is null ? StartAsync(attempt) : ResumeAsync(attempt, state));
        await attempt.CopyAsync();
        await attempt.Publisher.ReleaseSlotAsync(cancellationToken);
        await attempt.RepairAfterMigrationAsync();
        return true;
    }

    /// <summary>Removes the stream back that a finish has prepared before it failed. Its slot would only grow.</summary>
    public async Task DropUnusedReverseAsync(Attempt attempt)
    {
        if (await FollowState.ReadAsync(attempt.Source) is not { Stage: Stage.Reserved } reverse)
            return;
        Publisher publisher = new(attempt.Target, reverse.Name);
        if (reverse.Position is not null && !await publisher.ExistsAsync())
            return;
        await publisher.DropAsync(cancellationToken);
        await FollowState.DropAsync(attempt.Source);
    }

    /// <summary>Lets the source's writers in again, if a finish has kept them out and has then failed.</summary>
    /// <param name="attempt">The attempt.</param>
    /// <param name="state">The state, which the attempt has taken over, and which is not finished.</param>
    public async Task LiftUnusedFenceAsync(Attempt attempt, FollowState state)
    {
        if (!(await Fence.ListAsync(attempt.Source)).Contains(Fence.NameOf(state)))
            return;

        // A finish that takes over after the owner is checked has to wait for this transaction before it raises the fence again.
        await attempt.Source.ExecuteAsync("begin");
        await Fence.LiftAsync(attempt.Source, Fence.NameOf(state), Say);
        await state.HoldAsync(attempt.Target);
        await attempt.Source.ExecuteAsync("commit");
        Say("The source takes writes again, because its finish was not completed.");
    }

    /// <summary>Logs the notes, and throws if there are problems.</summary>
    public void Require(Findings findings, string consequence)
    {
        FollowCheck check = findings.ToCheck();
        foreach (string note in check.Notes)
            Say(note);
        if (check.Problems.Count > 0)
            throw new FollowCheckException(consequence, check.Problems);
    }

    private static bool Names(string pattern, Relation table) =>
        pattern == "*" || table.Name == pattern || table.Name == $"public.{pattern}";

    private async Task StartAsync(Attempt attempt)
    {
        Findings findings = new(options.AcceptDifferences);
        await attempt.CheckStartAsync(findings, hasRows: false);
        Require(findings, "The check has failed, and nothing was changed.");
        await attempt.StartAsync(Stage.Active);
        (_name, _recopy) = (attempt.State.Name, []);
    }

    private async Task ResumeAsync(Attempt attempt, FollowState state)
    {
        if (state.Stage == Stage.Reserved && await FollowState.ReadAsync(attempt.Source) is { Stage: Stage.Active } forward
            && await new Publisher(attempt.Target, forward.Name).ExistsAsync())
        {
            throw new FollowException("The source still follows the target. Repeat its finish first.");
        }

        _name = state.Name;
        state = await state.TakeOverAsync(attempt.Target, attempt.Owner);
        attempt.State = state.Stage is Stage.Active or Stage.Reserved ? state with { Stage = Stage.Active } : throw new RestartException();
        await LiftUnusedFenceAsync(attempt, state);
        Findings findings = new(options.AcceptDifferences);
        Func<Task> save =
            await attempt.CheckResumeAsync(findings, table => IsBeyondRepair(table) || _recopy.Any(name => Names(name, table)));
        foreach (string name in _recopy.Where(name => !attempt.Tables.Exists(table => Names(name, table.Source))))
            findings.Problem($"There is no table {name} to copy anew.");
        if (findings.HasProblems)
            await attempt.PrepareForMigrationAsync();
        Require(findings, "The follower has stopped. Mend these differences, and run the same command again.");
        await DropUnusedReverseAsync(attempt);
        await save();
        (_recopy, _misfit) = ([], null);
    }

    // A table whose changes did not fit usually has new columns now. If they fail again with those, it had still others in between,
    // and only a new copy gets past them.
    private bool IsBeyondRepair(Relation table)
    {
        if (_misfit?.Table != table.Id)
            return false;
        int count = _misfits[(table.Id, table.Shape)] = _misfits.GetValueOrDefault((table.Id, table.Shape)) + 1;
        return count <= CopiesForMisfitsMax + 1 ? count > 1 : throw new FollowException($"{_misfit.Message} New copies did not help.");
    }

    private async Task<T> RetryAsync<T>(Func<string, Watchdog, Task<T>> attempt)
    {
        for (TimeSpan pause = s_retryFirst; ; pause = pause * 2 < s_retryMax ? pause * 2 : s_retryMax)
        {
            long begun = TimeProvider.System.GetTimestamp();
            try
            {
                return await Watchdog.RunAsync(watchdog => attempt($"{_id}-{++_attempts}", watchdog), cancellationToken);
            }
            catch (ServerException error) when (error.IsTransient && (_hasConnected || error.SqlState is "57P01" or "57P03"))
            {
                error.Endpoint.PreferNextHost();
                Say(error.SqlState == "57P01"
                    ? $"The {error.Endpoint.Side} has ended a session, as it does for a restart or a finish (57P01). Connecting again."
                    : $"{error.Message.TrimEnd('.')}. Trying again.");
            }
            catch (MisfitException error)
            {
                _misfit = error;
                Say(error.Message);
            }
            catch (RestartException error)
            {
                Say(error.Message);
            }

            pause = TimeProvider.System.GetElapsedTime(begun) > 2 * s_retryMax ? s_retryFirst : pause;
            await Task.Delay(pause, cancellationToken);
        }
    }
}
