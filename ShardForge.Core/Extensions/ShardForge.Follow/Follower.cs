using ShardForge.Follow.Changes;
using ShardForge.Follow.Connections;
using ShardForge.Follow.Schemas;

namespace ShardForge.Follow;

/// <summary>Makes one database follow another by logical replication. Either can be PostgreSQL 14 to 18 or ShardForge.</summary>
/// <remarks>
/// All progress is stored in the target, so any call can be repeated in any process, and applies nothing twice. Calls retry after
/// failures of either server until they are cancelled, except that the first connections must succeed. They may run at the same time:
/// the later one takes the target over, and <see cref="RunAsync"/> waits for it.
/// </remarks>
/// <example>
/// <code>
/// Follower follower = new(new FollowOptions { Source = "Host=old-server;Database=shop", Target = db.ConnectionString });
/// await follower.CatchUpAsync();
/// await follower.FinishAsync(new FinishOptions { StopWriters = StopApplicationAsync });
/// </code>
/// </example>
public sealed class Follower
{
    private readonly FollowOptions _options;
    private readonly Endpoint? _source;
    private readonly Endpoint _target;

    /// <summary>Creates a follower, without connecting.</summary>
    /// <exception cref="ArgumentException">An address or <see cref="FollowOptions.Jobs"/> is invalid.</exception>
    public Follower(FollowOptions options)
    {
        ArgumentNullException.ThrowIfNull(options);
        _options = options.Jobs is >= 1 and <= 64 ? options : throw new ArgumentException("The number of jobs must be from 1 to 64.");
        _source = options.Source is null ? null : new Endpoint("source", options.Source);
        _target = new Endpoint("target", options.Target);
    }

    /// <summary>Removes the slot and the publication of a follower whose target no longer exists.</summary>
    /// <param name="source">The address of the source.</param>
    /// <param name="slot">The slot's name, which begins with <c>shardforge_follow_</c>.</param>
    /// <param name="cancellationToken">Cancels the call.</param>
    /// <exception cref="FollowException">There is no such slot, or the source cannot be reached.</exception>
    public static Task DropSlotAsync(string source, string slot, CancellationToken cancellationToken = default) => Task.Run(async () =>
    {
        await using Link link = await Attempt.OpenPlainAsync(new Endpoint("source", source), "shardforge follow", cancellationToken);
        Publisher publisher = new(link, slot);
        if (!slot.StartsWith($"{FollowState.Schema}_", StringComparison.Ordinal) || !await publisher.ExistsAsync())
            throw new FollowException($"No follower has a slot {slot} in this database.");
        await publisher.DropAsync(cancellationToken);
    }, cancellationToken);

    /// <summary>Checks whether following can start or go on. It tries the schema in a transaction, and changes nothing.</summary>
    /// <exception cref="FollowException">A database cannot be reached.</exception>
    public Task<FollowCheck> CheckAsync(CancellationToken cancellationToken = default) =>
        Run(operation => operation.RunAsync(CheckAsync), cancellationToken);

    /// <summary>Checks, takes the schema, copies the rows, and applies changes until the target is finished or abandoned.</summary>
    /// <exception cref="FollowCheckException">The check has failed, at the start or after DDL at the source.</exception>
    /// <exception cref="FollowException">A database cannot be reached at the start, or refuses something.</exception>
    public Task RunAsync(CancellationToken cancellationToken = default) =>
        Run(static operation => operation.RunAsync(attempt => FollowAsync(operation, attempt, isEndless: true)), cancellationToken);

    /// <summary>Does what <see cref="RunAsync"/> does, but returns once the target has all that was committed before the call.</summary>
    /// <inheritdoc cref="RunAsync" path="/exception"/>
    public Task CatchUpAsync(CancellationToken cancellationToken = default) =>
        Run(static operation => operation.RunAsync(attempt => FollowAsync(operation, attempt, isEndless: false)), cancellationToken);

    /// <summary>Reads how far the target is. It does not need the source.</summary>
    /// <exception cref="FollowException">The target cannot be reached.</exception>
    public Task<FollowStatus> GetStatusAsync(CancellationToken cancellationToken = default) => Run(
        static operation => operation.RunOnTargetAsync(static async (target, _) => await FollowState.ReadAsync(target) is { } state
            ? await state.DescribeAsync(target) : new FollowStatus(FollowPhase.None, null, false, 0, 0, null)),
        cancellationToken);

    /// <summary>
    /// Compares all rows of both sides. If the target follows the source, both are read as of the same commit, so writers can go on.
    /// </summary>
    /// <inheritdoc cref="RunAsync" path="/exception"/>
    public Task<IReadOnlyList<TableComparison>> CompareAsync(CancellationToken cancellationToken = default) =>
        Run(static operation => operation.RunAsync(attempt => CompareAsync(operation, attempt)), cancellationToken);

    /// <summary>
    /// Waits until the source's writers have stopped and their last change is applied, sets the sequences, and drops the slot.
    /// The application may then write to the target. The source refuses writes from then on, and its error says how to undo that.
    /// </summary>
    /// <inheritdoc cref="RunAsync" path="/exception"/>
    public Task FinishAsync(FinishOptions? options = null, CancellationToken cancellationToken = default)
    {
        options ??= new FinishOptions();
        if (options is { Force: true, Reverse: true })
            throw new ArgumentException("The stream back needs the source, so a finish with it cannot be forced.");
        return Run(async operation =>
        {
            Cutover cutover = new(operation, options);
            try
            {
                return await (options.Force ? operation.RunOnTargetAsync(cutover.ForceAsync) : operation.RunAsync(cutover.FinishAsync));
            }
            catch (Exception) when (cutover.IsUndecided)
            {
                await GiveUpFinishAsync();
                throw;
            }
        }, cancellationToken);
    }

    /// <summary>Stops following, and removes the slot and all else that was kept on both sides. The target keeps its tables.</summary>
    /// <param name="force">Whether to do without the source, whose slot must then be dropped by <see cref="DropSlotAsync"/>.</param>
    /// <param name="cancellationToken">Cancels the call.</param>
    /// <exception cref="FollowException">A database cannot be reached.</exception>
    public Task AbandonAsync(bool force = false, CancellationToken cancellationToken = default) => Run(operation => force
        ? operation.RunOnTargetAsync((target, owner) => AbandonAsync(operation, target, owner, attempt: null))
        : operation.RunAsync(attempt => AbandonAsync(operation, attempt.Target, attempt.Owner, attempt)), cancellationToken);

    private static async Task<bool> AbandonAsync(Operation operation, Link target, string owner, Attempt? attempt)
    {
        if (await FollowState.ReadAsync(target) is not { } state)
        {
            operation.Say("The target follows no database.");
            return true;
        }

        Publisher? publisher = attempt is null ? null : new(attempt.Source, state.Name);
        bool isUnfinished = state.Stage is Stage.Active or Stage.Reserved;
        if (isUnfinished && state.Position is not null && publisher is not null && !await publisher.ExistsAsync())
            throw new FollowException($"The target follows another database: this source has no publication {state.Name}. See --force.");
        state = await state.TakeOverAsync(target, owner);
        if (state.Stage == Stage.Active && attempt is not null)
        {
            await operation.LiftUnusedFenceAsync(attempt, state);
            await operation.DropUnusedReverseAsync(attempt);
        }

        await target.ExecuteAsync(Attempt.Begin);
        await (state with { Stage = Stage.Abandoned }).CommitAsync(target);
        if (publisher is not null)
            await publisher.DropAsync(operation.CancellationToken);
        await FollowState.DropAsync(target);
        operation.Say(publisher is not null ? "Abandoned. The source has no slot of this follower any more."
            : $"Abandoned. If the source returns, run: shardforge follow abandon --slot {state.Name}");
        return true;
    }

    private static async Task<IReadOnlyList<TableComparison>> CompareAsync(Operation operation, Attempt attempt)
    {
        if (await FollowState.ReadAsync(attempt.Target) is not { Stage: Stage.Active or Stage.Reserved } state
            || !await new Publisher(attempt.Source, state.Name).ExistsAsync())
        {
            Findings findings = new(acceptsDifferences: false);
            await attempt.ReadSchemasAsync(findings);
            operation.Require(findings, "The rows cannot be compared, because the tables differ.");
            return await RowComparison.RunAsync(attempt, [.. attempt.Tables, .. attempt.Unlogged], operation.Options.Jobs,
                await attempt.Source.ExportSnapshotAsync(), await attempt.Target.ExportSnapshotAsync(), attempt.CancellationToken);
        }

        await Cutover.RequireCopiedAsync(attempt.Target);
        if (!await operation.PrepareAsync(attempt, yields: false))
            throw new RestartException();
        foreach (FollowedTable table in attempt.Unlogged)
            operation.Say($"The unlogged table {table.Source.Name} is not compared, because it is copied at the finish.");
        return await attempt.CompareAsync(attempt.Tables, releasesTarget: true);
    }

    private static async Task<bool> FollowAsync(Operation operation, Attempt attempt, bool isEndless)
    {
        if (!await operation.PrepareAsync(attempt, yields: isEndless))
        {
            operation.Say("The target no longer follows: it was finished or abandoned.");
            return false;
        }

        await using ChangeStream stream = new(attempt, end: null, attempt.CancellationToken);
        await attempt.CatchUpWithViewsAsync(stream);
        operation.Say("The target has caught up.");
        await (isEndless ? attempt.WatchAsync(stream, stream.Completion) : stream.StopAsync());
        return true;
    }

    private async Task<FollowCheck> CheckAsync(Attempt attempt)
    {
        Findings findings = new(_options.AcceptDifferences);
        FollowState? state = await FollowState.ReadAsync(attempt.Target);
        if (state is { Stage: Stage.Finished or Stage.Abandoned })
        {
            findings.Problem("The target no longer follows. To start anew, abandon first.");
        }
        else if (state is not null)
        {
            attempt.State = state;
            await attempt.CheckResumeAsync(findings, static _ => false);
            await attempt.CheckOmissionsAgainAsync(findings);
        }
        else
        {
            await attempt.CheckStartAsync(findings, hasRows: false);
            await attempt.Target.ExecuteAsync("rollback");
        }

        return findings.ToCheck();
    }

    // The application must not be left without a database. If this fails too, the log has said how to let its writers in.
    private async Task GiveUpFinishAsync()
    {
        using CancellationTokenSource limit = new(TimeSpan.FromSeconds(10));
        await ((Task)Run(static operation => operation.RunAsync(async attempt =>
        {
            if (await FollowState.ReadAsync(attempt.Target) is { Stage: Stage.Active } state
                && await state.TakeOverAsync(attempt.Target, attempt.Owner) is { Stage: Stage.Active } owned)
            {
                await operation.LiftUnusedFenceAsync(attempt, owned);
            }

            return true;
        }), limit.Token)).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    private Task<T> Run<T>(Func<Operation, Task<T>> work, CancellationToken cancellationToken) =>
        Task.Run(() => work(new Operation(_source, _target, _options, cancellationToken)), cancellationToken);
}
