using System.Diagnostics;
using ShardForge.Follow.Changes;
using ShardForge.Follow.Connections;
using ShardForge.Follow.Schemas;

namespace ShardForge.Follow;

/// <summary>The work between two failures: a session on each side, the schemas that it has checked, and the state that it owns.</summary>
internal sealed class Attempt(Link source, Link target, string owner, FollowOptions options, CancellationToken cancellationToken)
{
    public const string Begin = "begin isolation level read committed; set constraints all deferred";

    /// <summary>Turns off triggers, rules and foreign keys. The source has run them, and sends their effects.</summary>
    public const string AsReplica = "set session_replication_role = replica";

    private static readonly TimeSpan s_beat = TimeSpan.FromSeconds(2);

    private readonly Lock _asking = new();
    private readonly List<string> _remarks = [];
    private Task _asked = Task.CompletedTask;
    private DatabaseSchema _targetSchema = new();
    private TimeSpan _pause = s_beat;
    private bool _hasCopied;

    public Link Source => source;

    public Link Target => target;

    public string Owner => owner;

    /// <summary>Cancelled with the operation, and when this attempt is given up.</summary>
    public CancellationToken CancellationToken => cancellationToken;

    public string ReaderLabel => $"shardforge follow {owner} reader";

    public FollowState State { get => field ?? throw new InvalidOperationException("The attempt owns no state."); set; }

    public Publisher Publisher => new(source, State.Name);

    public DatabaseSchema? SourceSchema { get; private set; }

    public List<FollowedTable> Tables { get; private set; } = [];

    /// <summary>The unlogged tables, which only the finish copies.</summary>
    public List<FollowedTable> Unlogged { get; private set; } = [];

    public Sequences Sequences => field ??= new(SourceSchema!, _targetSchema);

    public static async Task<Link> OpenAsync(
        Endpoint endpoint, string label, SessionKind kind, string setup, CancellationToken cancellationToken)
    {
        Link link = await endpoint.OpenAsync(label, kind, cancellationToken);
        try
        {
            await link.ExecuteAsync(setup);
            return link;
        }
        catch
        {
            await link.DisposeAsync();
            throw;
        }
    }

    /// <summary>Opens a session that qualifies all names, so that both sides write them alike.</summary>
    public static Task<Link> OpenPlainAsync(Endpoint endpoint, string label, CancellationToken cancellationToken) =>
        OpenAsync(endpoint, label, SessionKind.Reader, "set search_path = ''; set default_transaction_isolation = 'read committed'",
            cancellationToken);

    public Task<Link> OpenReaderAsync(Endpoint endpoint, CancellationToken token) => OpenPlainAsync(endpoint, ReaderLabel, token);

    /// <summary>Opens a session for rows. It keeps the usual search path, on which the functions in checks and indexes may rely.</summary>
    public Task<Link> OpenWriterAsync(CancellationToken token) =>
        OpenAsync(target.Endpoint, FollowState.LabelOf(owner), SessionKind.Writer, AsReplica, token);

    /// <summary>Begins a reader's transaction at a snapshot of the source, and keeps DDL away from a table until it ends.</summary>
    /// <returns>False if the table was rewritten or replaced since the snapshot, to which it would then look empty.</returns>
    public async Task<bool> TryBeginReadingAsync(Link reader, string snapshot, Relation table)
    {
        await reader.BeginAtSnapshotAsync(snapshot);
        await reader.ExecuteAsync($"lock table {table.Only} in access share mode");
        string? before = await reader.ScalarAsync($"select relfilenode from pg_class where oid = {table.Id}");

        // The workers take turns at the attempt's session, which sees the present.
        Task<string?> present;
        lock (_asking)
            _asked = present = AskAsync(_asked);
        return before == await present;

        async Task<string?> AskAsync(Task earlier)
        {
            await earlier;
            return await source.ScalarAsync("select coalesce(pg_relation_filenode(oid), relfilenode) from pg_class "
                + $"where oid = {table.Id} and oid = {Link.Literal(table.Sql)}::regclass");
        }
    }

    /// <summary>Reads both schemas, and pairs their tables.</summary>
    public async Task ReadSchemasAsync(Findings findings)
    {
        Task<DatabaseSchema> ours = DatabaseSchema.ReadAsync(source), theirs = DatabaseSchema.ReadAsync(target);
        await Task.WhenAll(ours, theirs);
        (SourceSchema, _targetSchema) = (await ours, await theirs);
        foreach (string misfit in SchemaComparison.FindMisfits(SourceSchema, _targetSchema))
            findings.Problem(misfit);
        (Tables, Unlogged) = (Pair(SourceSchema.Tables), Pair(SourceSchema.WithRows.Where(static table => !table.IsLogged)));

        List<FollowedTable> Pair(IEnumerable<Relation> tables) => [.. tables.Where(table => _targetSchema.Find(table) is not null)
            .Select(table => new FollowedTable(table, _targetSchema.Find(table)!))];
    }

    /// <summary>Checks a target that follows nothing yet. Its schema is created in a transaction, which the caller ends.</summary>
    /// <param name="findings">Takes the results.</param>
    /// <param name="hasRows">Whether the target is known to have the source's tables and rows, as for the stream back.</param>
    public async Task CheckStartAsync(Findings findings, bool hasRows)
    {
        if (source.Version < 14)
            throw new FollowException($"The source has version {source.Version}, and 14 is the oldest that can be followed.");
        await Prerequisites.CheckServersAsync(source, target, findings, cancellationToken);
        if (!hasRows && await FollowState.ReadAsync(source) is { Stage: Stage.Active or Stage.Reserved } upstream
            && await new Publisher(target, upstream.Name).ExistsAsync())
        {
            findings.Problem("The source follows the target. Finish or abandon that first.");
        }

        await target.ExecuteAsync(Begin);
        if (await target.TryAsync(() => target.ExecuteAsync(AsReplica)) is not null)
            findings.Problem("The target's role may not set session_replication_role, which turns off triggers. Use a superuser.");
        if (!hasRows)
            await DatabaseSettings.CarryAsync(source, target, options.NoOwner, findings, cancellationToken);
        Findings misfits = new(acceptsDifferences: false);
        await ReadSchemasAsync(misfits);
        await Prerequisites.CheckTablesAsync(source, SourceSchema!, findings);
        bool needsDump = !hasRows && Tables.Count + Unlogged.Count == 0;
        if (needsDump && !await SchemaDump.LoadAsync(source, target, options, findings, cancellationToken))
            return;
        if (needsDump)
            await ReadSchemasAsync(misfits = new(acceptsDifferences: false));
        foreach (string misfit in misfits.ToCheck().Problems)
            findings.Problem(misfit);
        if (!needsDump)
        {
            // The settings have been checked as they were carried. The stream back moves nothing, so the old database may lack objects.
            foreach (string lack in FindUnmatchedDdl(SourceSchema!.Objects.Where(static entry => DatabaseSettings.IsOwn(entry.Key))
                .ToDictionary(static entry => entry.Key, static entry => new AgreedObject(entry.Value, Target: null)))
                .Except(misfits.ToCheck().Problems))
            {
                (hasRows ? findings.Note : (Action<string>)findings.Difference)(lack);
            }
        }

        Report(hasRows ? await Omissions.FindSideEffectsAsync(target)
            : await Omissions.FindAsync(source, target, SourceSchema!, samplesWords: findings.MayBeAccepted), [], findings);
        if (hasRows)
            return;
        foreach (FollowedTable table in Unlogged)
            findings.Note($"The unlogged table {table.Source.Name} is copied at the finish, while the source refuses writes.");
        foreach (string name in await source.ListAsync($"select pubname from pg_publication where pubname !~ '^{FollowState.Schema}'"))
            findings.Note($"The publication {name} and its subscribers stay with the source.");
        if (!needsDump && findings.MayBeAccepted)
            await CheckRowsAsync([.. Tables, .. Unlogged], findings);
    }

    /// <summary>Checks what the source or the target has gained since the start, and what the user has not accepted then.</summary>
    public async Task CheckOmissionsAgainAsync(Findings findings)
    {
        await target.ExecuteAsync(Begin);
        Report(await Omissions.FindAsync(source, target, SourceSchema!, samplesWords: findings.MayBeAccepted),
            await FollowState.ReadObjectsAsync(target), findings);
        await target.ExecuteAsync("rollback");
    }

    /// <summary>Commits the transaction of <see cref="CheckStartAsync"/> with a new state.</summary>
    public async Task StartAsync(Stage stage)
    {
        await FollowState.DropAsync(target);
        State = await FollowState.CreateAsync(target, stage, owner, _targetSchema.Fingerprint);
        await SaveAsync([]);
    }

    /// <summary>Checks a target that follows already, and decides which tables need a new copy. It changes nothing.</summary>
    /// <param name="findings">Takes the results.</param>
    /// <param name="mustCopy">Chooses further tables to copy.</param>
    /// <returns>The step that stores what was decided.</returns>
    public async Task<Func<Task>> CheckResumeAsync(Findings findings, Func<Relation, bool> mustCopy)
    {
        if (State.Position is not null && !await Publisher.ExistsAsync())
            throw new FollowException($"The target follows another database: this source has no publication {State.Name}.");
        await ReadSchemasAsync(findings);
        await Prerequisites.CheckTablesAsync(source, SourceSchema!, findings);
        Dictionary<string, AgreedObject> agreed = await FollowState.ReadObjectsAsync(target);
        foreach (string difference in FindUnmatchedDdl(agreed))
            findings.Difference(difference);

        Dictionary<uint, StoredTable> stored = await FollowState.ReadTablesAsync(target);
        HashSet<uint> published = await Publisher.ListAsync(), written = [.. stored.Values.Select(static table => table.Target)];
        foreach (FollowedTable table in Tables)
        {
            if (stored.TryGetValue(table.Source.Id, out StoredTable? before) && before.Target == table.Target.Id
                && published.Contains(table.Source.Id) && SchemaComparison.KeepsRows(table.Source, before.Shape, before.File)
                && !mustCopy(table.Source))
            {
                table.CopiedAt = before.CopiedAt;
                if (table.CopiedAt is not null && table.Source.File.HidesConversionSince(before.File))
                    _remarks.Add(Remarks.Rewritten(table.Source));
            }
        }

        if (State.Position is { } position && !await Publisher.CanResumeAtAsync(position))
        {
            if (Tables.TrueForAll(static table => table.CopiedAt is null))
                State = State with { Position = null };
            else
                findings.Problem($"The source's slot {State.Name} is gone, invalidated or ahead of the target. Pass --recopy '*'.");
        }

        if (!findings.HasProblems)
            await CheckRowsAsync(Tables.Where(table => !written.Contains(table.Target.Id)), findings);
        return async () =>
        {
            await target.ExecuteAsync(Begin);
            await SaveAsync(agreed, stored);
        };
    }

    /// <summary>Publishes the tables, and copies those that need it.</summary>
    public async Task CopyAsync()
    {
        await Publisher.PublishAsync(SourceSchema!.Tables);
        List<FollowedTable> pending = Tables.FindAll(static table => table.CopiedAt is null);
        if (pending.Count == 0 && State.Position is not null)
            return;

        // A snapshot ends with its connection, so a copy that is resumed takes a newer one. The stream then leaves out, for each
        // table, the transactions that its copy has.
        options.Log?.Invoke($"Copying {pending.Count:N0} of {Tables.Count:N0} tables, once the source's open transactions have ended.");
        await using (SlotSnapshot snapshot = await Publisher.CreateSlotAsync(State.Position is not null, ReaderLabel, cancellationToken))
        {
            await CommitAsync(State with { Position = State.Position ?? snapshot.Position },
                async () => await Sequences.NoteAsync(target, await Sequences.ReadAsync(source)));
            await new TableCopy(this, options, snapshot, pending).RunAsync(cancellationToken);
        }

        _hasCopied = true;
    }

    /// <summary>Copies the unlogged tables. The source must refuse writes.</summary>
    public Task CopyUnloggedAsync() =>
        Unlogged.Count == 0 ? Task.CompletedTask : new TableCopy(this, options, snapshot: null, Unlogged).RunAsync(cancellationToken);

    /// <summary>Compares both sides as of the same commit, up to which it applies the changes.</summary>
    /// <param name="tables">The tables to compare.</param>
    /// <param name="releasesTarget">Whether the attempt's session ends before the rows are read, so that a follower can go on.</param>
    public async Task<IReadOnlyList<TableComparison>> CompareAsync(List<FollowedTable> tables, bool releasesTarget)
    {
        options.Log?.Invoke("Taking a snapshot, once the source's open transactions have ended.");

        await using SlotSnapshot snapshot = await Publisher.CreateSlotAsync(isTemporary: true, ReaderLabel, cancellationToken);
        await using (ChangeStream stream = new(this, snapshot.Position, cancellationToken))
        {
            stream.Pass(await Publisher.MarkAsync());
            await WatchAsync(stream, stream.Completion);
        }

        await using Link exporter = await OpenReaderAsync(target.Endpoint, cancellationToken);
        string copy = await exporter.ExportSnapshotAsync();
        if ((await FollowState.ReadAsync(exporter))?.Owner != owner)
            throw new RestartException();
        if (releasesTarget)
            await target.DisposeAsync();
        return await RowComparison.RunAsync(this, tables, options.Jobs, snapshot.Name, copy, cancellationToken);
    }

    /// <summary>After a migration of the target, copies the tables anew in which it has repeated what the stream had brought.</summary>
    public async Task RepairAfterMigrationAsync()
    {
        if (State.Fingerprint == _targetSchema.Fingerprint)
            return;
        options.Log?.Invoke("The target's schema has changed. Comparing the rows, which a migration may have changed too.");
        await RepairAsync(Tables);
    }

    /// <summary>Copies the tables anew whose values a rewrite at the source has converted without showing it.</summary>
    public async Task RepairAfterRewritesAsync()
    {
        Dictionary<string, AgreedObject> agreed = await FollowState.ReadObjectsAsync(target);
        if (Tables.FindAll(table => agreed.ContainsKey(Remarks.Rewritten(table.Source))) is not [_, ..] rewritten)
            return;
        options.Log?.Invoke($"Comparing the rows of {rewritten.Count:N0} tables that the source has rewritten or truncated.");
        await RepairAsync(rewritten);
    }

    private async Task RepairAsync(List<FollowedTable> tables)
    {
        HashSet<FollowedTable> diverged = [];
        for (bool isCompared = false; !isCompared;)
        {
            try
            {
                foreach (TableComparison different in (await CompareAsync(tables, releasesTarget: false)).Where(static one => !one.IsEqual))
                    Tables.Find(table => table.Source.Name == different.Table)!.CopiedAt = null;
                (State, isCompared) = (State with { Fingerprint = _targetSchema.Fingerprint }, true);
            }
            catch (DivergenceException error) when (diverged.Add(error.Table))
            {
                error.Table.CopiedAt = null;
            }

            await target.ExecuteAsync(Begin);
            await FollowState.WriteTablesAsync(target, Tables);
            await State.CommitAsync(target);
            await CopyAsync();
            await Publisher.ReleaseSlotAsync(cancellationToken);
        }
    }

    /// <summary>Sets the target's sequences, so that a migration can insert rows there, as into its own history table.</summary>
    public async Task PrepareForMigrationAsync()
    {
        await target.ExecuteAsync(Begin);
        await State.HoldAsync(target);
        await target.TryAsync(() => Sequences.SetAsync(source, target));
        await target.ExecuteAsync("commit");
    }

    /// <summary>Starts the stream at the present, for a target that is known to have the source's rows.</summary>
    public async Task AdoptAsync()
    {
        await using SlotSnapshot snapshot = await Publisher.CreateSlotAsync(isTemporary: false, ReaderLabel, cancellationToken);
        await target.ExecuteAsync(Begin);
        await target.ExecuteAsync($"update {FollowState.Schema}.tables set lsn = $1", $"{snapshot.Position}");
        await (State with { Position = snapshot.Position }).CommitAsync(target);
    }

    /// <summary>Commits a state, together with what a step writes at the target.</summary>
    public async Task CommitAsync(FollowState state, Func<Task> step)
    {
        await target.ExecuteAsync(Begin);
        await step();
        await state.CommitAsync(target);
        State = state;
    }

    /// <summary>Waits until all that the source has committed by now is applied.</summary>
    public async Task CatchUpAsync(ChangeStream stream) => await WatchAsync(stream, stream.WaitForAsync(await Publisher.MarkAsync()));

    /// <summary>Catches up, and then fills the materialized views that are empty, or all of them after a copy.</summary>
    public async Task CatchUpWithViewsAsync(ChangeStream stream)
    {
        await CatchUpAsync(stream);
        await RefreshViewsAsync(isOnlyEmpty: !_hasCopied);
    }

    /// <summary>Until a task completes, takes marks, looks for DDL, and throws if the stream fails.</summary>
    public async Task WatchAsync(ChangeStream stream, Task until)
    {
        while (true)
        {
            Task ended = Task.WhenAny(until, stream.Completion);
            await ended.WaitAsync(_pause, cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            cancellationToken.ThrowIfCancellationRequested();
            if (ended.IsCompleted)
            {
                await (stream.Completion.IsCompleted ? stream.Completion : until);
                return;
            }

            // Reading the catalogs of a large schema takes at most a twentieth of the time.
            long begun = Stopwatch.GetTimestamp();
            stream.Pass(await Publisher.MarkAsync());
            await NoteFilesAsync(await RequireSameSchemaAsync());
            _pause = TimeSpan.FromSeconds(Math.Clamp(20 * Stopwatch.GetElapsedTime(begun).TotalSeconds, s_beat.TotalSeconds, 30));
        }
    }

    /// <returns>The source's schema as it is now.</returns>
    public async Task<DatabaseSchema> RequireSameSchemaAsync(Link? session = null) =>
        await DatabaseSchema.ReadAsync(session ?? source) is var now && now.IsSameAs(SourceSchema!) ? now : throw new RestartException();

    /// <summary>Fills the materialized views that are filled at the source, or only those of them that never were.</summary>
    public async Task RefreshViewsAsync(bool isOnlyEmpty = false)
    {
        List<string> failures = await MaterializedViews.RefreshAsync(this,
            [.. SourceSchema!.All.Where(static view => view is { Kind: 'm', IsPopulated: true }).Select(_targetSchema.Find)
                .OfType<Relation>().Where(view => !isOnlyEmpty || !view.IsPopulated)]);
        if (failures.Count > 0 && !options.AcceptDifferences)
            throw new FollowCheckException("The tables have their rows, but views do not. Mend them, and run the command again.", failures);
        failures.ForEach(failure => options.Log?.Invoke(failure));
    }

    private IEnumerable<string> FindUnmatchedDdl(Dictionary<string, AgreedObject> agreed) =>
        SchemaComparison.FindUnmatchedDdl(SourceSchema!, _targetSchema, agreed, ignoresPrivileges: options.NoOwner);

    private void Report(List<Omission> omissions, Dictionary<string, AgreedObject> agreed, Findings findings)
    {
        foreach (Omission omission in omissions.Where(each => !agreed.ContainsKey(Remarks.Accepted(each))))
        {
            findings.Difference(omission.Text);
            _remarks.Add(Remarks.Accepted(omission));
        }
    }

    // Otherwise a TRUNCATE of today and a new default of next month would look like a conversion, and cause a new copy.
    private async Task NoteFilesAsync(DatabaseSchema now)
    {
        foreach ((Relation known, Relation present) in SourceSchema!.Tables.Zip(now.Tables))
        {
            if (known.File == present.File)
                continue;
            await target.ExecuteAsync(Begin);
            await target.ExecuteAsync(
                $"update {FollowState.Schema}.tables set file = $2 where source = $1", $"{known.Id}", $"{present.File}");
            if (present.File.HidesConversionSince(known.File))
                await FollowState.AddRemarkAsync(target, Remarks.Rewritten(known));
            await State.HoldAsync(target);
            await target.ExecuteAsync("commit");
            known.File = present.File;
        }
    }

    private async Task CheckRowsAsync(IEnumerable<FollowedTable> tables, Findings findings)
    {
        foreach (FollowedTable table in options.Overwrite ? [] : tables)
        {
            if (await Prerequisites.WouldLoseRowsAsync(source, target, table.Source, table.Target))
                findings.Problem($"The target's table {table.Source.Name} has rows of its own. To replace them, pass --overwrite.");
        }
    }

    // Only what has changed is written, since a finish passes here while the application waits.
    private async Task SaveAsync(Dictionary<string, AgreedObject> agreed, Dictionary<uint, StoredTable>? stored = null)
    {
        Dictionary<string, AgreedObject> now = SchemaComparison.Agree(SourceSchema!, _targetSchema, agreed);
        _remarks.ForEach(remark => now[remark] = Remarks.Value);
        if (now.Count != agreed.Count || now.Except(agreed).Any())
            await FollowState.WriteObjectsAsync(target, now);
        if (stored?.Count != Tables.Count || Tables.Exists(table => stored.GetValueOrDefault(table.Source.Id)
            != new StoredTable(table.Target.Id, table.Source.File, table.Source.Shape, table.CopiedAt)))
        {
            await FollowState.WriteTablesAsync(target, Tables);
        }

        await State.CommitAsync(target);
    }
}
