using ShardForge.Follow.Changes;
using ShardForge.Follow.Connections;
using ShardForge.Follow.Schemas;

namespace ShardForge.Follow;

/// <summary>Finishes a move. The commit of <see cref="Stage.Finished"/> decides, and all before it can be repeated.</summary>
internal sealed class Cutover(Operation operation, FinishOptions options)
{
    /// <summary>How long the source must have had no writes.</summary>
    private static readonly TimeSpan s_quiet = TimeSpan.FromMilliseconds(200);

    private Task? _writersStopped;

    /// <summary>Whether the source may refuse writes although the target may not be finished.</summary>
    public bool IsUndecided { get; private set; }

    private CancellationToken CancellationToken => operation.CancellationToken;

    /// <summary>Refuses a target that is not ready. That precedes the takeover, which would end a copy that is under way.</summary>
    public static async Task<FollowState> RequireCopiedAsync(Link target)
    {
        FollowState? state = await FollowState.ReadAsync(target);
        if (state is null or { Stage: Stage.Abandoned })
            throw new FollowException("The target follows no database. Run 'shardforge follow' first.");
        FollowStatus status = await state.DescribeAsync(target);
        return status.TablesCopied == status.Tables ? state : throw new FollowException(
            $"Only {status.TablesCopied} of {status.Tables} tables are copied. Let 'shardforge follow' copy the rest first.");
    }

    public async Task<bool> FinishAsync(Attempt attempt)
    {
        FollowState state = _writersStopped is null ? await RequireCopiedAsync(attempt.Target)
            : await FollowState.ReadAsync(attempt.Target) ?? throw Abandoned();
        if (state.Stage != Stage.Finished)
        {
            await SwitchAsync(attempt);
            IsUndecided = false;
            operation.Say("Finished. The target has all changes, and the application may write to it.");
            await attempt.RefreshViewsAsync();
        }
        else if (options.Reverse && await FollowState.ReadAsync(attempt.Source) is not { Stage: Stage.Reserved or Stage.Active })
        {
            throw new FollowException("The target was finished without the stream back, which now needs a new copy (--overwrite).");
        }
        else if (await new Publisher(attempt.Source, state.Name).ExistsAsync())
        {
            // After a forced finish, the source still takes writes. It may, if the target has itself moved on since.
            if ((await Fence.ListAsync(attempt.Target)).Count == 0)
                await RaiseFenceAsync(attempt.Source, state);

            // The slot goes last, so the views may not be fresh yet.
            await attempt.ReadSchemasAsync(new Findings(acceptsDifferences: true));
            await attempt.RefreshViewsAsync();
        }

        await new Publisher(attempt.Source, state.Name).DropAsync(CancellationToken);
        if (state.Stage == Stage.Finished)
            operation.Say("The target was finished before. The source has no slot of this follower any more.");
        return true;
    }

    /// <summary>Finishes with the changes that have arrived.</summary>
    public async Task<bool> ForceAsync(Link target, string owner)
    {
        FollowState state = await (await RequireCopiedAsync(target)).TakeOverAsync(target, owner);
        if (state.Stage != Stage.Finished)
        {
            if ((await state.DescribeAsync(target)).Phase != FollowPhase.Following)
                throw new FollowException("The target's tables are not yet those of one moment. To use them anyway, abandon with --force.");
            DatabaseSchema schema = await DatabaseSchema.ReadAsync(target);
            foreach (Relation table in schema.WithRows.Where(static table => !table.IsLogged))
                operation.Say($"No row of the unlogged table {table.Name} has arrived, as after a failover of PostgreSQL.");
            await Sequences.AdvanceAsync(target, schema);
            await target.ExecuteAsync(Attempt.Begin);
            await OpenTargetAsync(target);
            await (state with { Stage = Stage.Finished }).CommitAsync(target);
        }

        operation.Say($"Finished with the source's commits until {state.AppliedUntil:u}. If the source returns, keep its writers away, "
            + "and finish again without --force, which makes it refuse writes and drops its slot.");
        return true;
    }

    private static FollowException Abandoned() => new("Another command has abandoned the target.");

    private async Task SwitchAsync(Attempt attempt)
    {
        if (!await operation.PrepareAsync(attempt, yields: false))
            throw await FollowState.ReadAsync(attempt.Target) is { Stage: Stage.Finished } ? new RestartException() : Abandoned();
        Findings findings = new(operation.Options.AcceptDifferences);
        await Prerequisites.CheckReplicasAsync(attempt.Source, findings);
        operation.Require(findings, "Nothing was finished, because the source would go on taking changes.");
        if (_writersStopped is null)
        {
            await attempt.CheckOmissionsAgainAsync(findings = new(operation.Options.AcceptDifferences));
            operation.Require(findings, "Nothing was finished, because the target would differ from the source.");
        }

        TableFile[] compared = [.. attempt.SourceSchema!.Tables.Select(static table => table.File)];
        await attempt.RepairAfterRewritesAsync();
        await using ChangeStream stream = new(attempt, end: null, attempt.CancellationToken);
        Attempt? reverse = options.Reverse ? await PrepareReverseAsync(attempt) : null;
        await attempt.CatchUpWithViewsAsync(stream);
        await attempt.WatchAsync(stream, _writersStopped ??= options.StopWriters?.Invoke(CancellationToken) ?? Task.CompletedTask);

        // An application that is still at work is not cut off. A writer that is open when the locks are read is seen there, and one that
        // commits before the mark is counted.
        for (int round = 0; ; round++)
        {
            long count = stream.Count;
            await Task.Delay(s_quiet, CancellationToken);
            bool hasWriters = await attempt.Publisher.HasWritersAsync(attempt.SourceSchema.WithRows);
            await attempt.CatchUpAsync(stream);
            if (!hasWriters && stream.Count == count)
                break;
            if (round == 5)
                operation.Say("The source is still being written. Waiting until its writers have stopped.");
        }

        // No pause proves that a writer has stopped. After the fence, nothing commits beyond the last mark.
        IsUndecided = true;
        await RaiseFenceAsync(attempt.Source, attempt.State);
        await attempt.CatchUpAsync(stream);

        // A change that is applied after the slot of the stream back was created would be sent home again.
        await stream.StopAsync();
        if ((await attempt.RequireSameSchemaAsync()).Tables.Where((table, at) => table.File.HidesConversionSince(compared[at])).Any())
            throw new RestartException();
        await attempt.CopyUnloggedAsync();
        await attempt.Sequences.SetAsync(attempt.Source, attempt.Target);
        if (reverse is not null)
            await reverse.AdoptAsync();
        await attempt.CommitAsync(attempt.State with { Stage = Stage.Finished }, () => OpenTargetAsync(attempt.Target));
    }

    private async Task RaiseFenceAsync(Link source, FollowState state)
    {
        operation.Say($"The source refuses writes from now on. {Fence.Remedy(Fence.NameOf(state))}");
        await Fence.RaiseAsync(source, Fence.NameOf(state));
    }

    // On the way back, the target is a database that an earlier finish has closed.
    private async Task OpenTargetAsync(Link target)
    {
        foreach (string fence in await Fence.ListAsync(target))
            await Fence.LiftAsync(target, fence, operation.Say);
    }

    private async Task<Attempt> PrepareReverseAsync(Attempt attempt)
    {
        Attempt reverse = new(attempt.Target, attempt.Source, attempt.Owner, operation.Options, attempt.CancellationToken);
        Findings findings = new(operation.Options.AcceptDifferences);
        if (await FollowState.ReadAsync(attempt.Source) is { Stage: not Stage.Finished })
            findings.Problem("The old database follows another one itself.");
        await reverse.CheckStartAsync(findings, hasRows: true);
        operation.Require(findings, "Nothing was finished, because the stream back, whose source is the new database, fails its check.");
        await reverse.StartAsync(Stage.Reserved);
        await reverse.Publisher.PublishAsync(reverse.SourceSchema!.Tables);
        return reverse;
    }
}
