using ShardForge.Backup;

namespace ShardForge.Tests.Simulation;

/// <summary>Full and incremental backups, the archive and pruning, beside writes. Whatever they have promised must restore.</summary>
/// <param name="dice">The source of all choices.</param>
/// <param name="archives">Whether the processes run the archive, so that times between two backups can be restored.</param>
internal sealed class BackupWorkload(Dice dice, bool archives) : Workload
{
    private const string Chain = Valuables.Chain, Copy = "restored";

    private readonly Valuables _data = new(dice.Split());
    private readonly bool _prunes = dice.OneIn(3);
    private readonly List<Timestamp> _backups = [];
    private readonly SortedSet<Timestamp> _recoveryPoints = [];
    private bool _hasBegunToRestore;

    public override IEnumerable<Func<Client, Task>> Roles => [_data.MoveAsync, BackUpAsync, archives ? ArchiveAsync : RestoreAsync];

    public override async Task PrepareAsync(ShardForgeCluster db, ISqlSession sql)
    {
        await _data.PrepareAsync(db, sql);
        if (archives)
            await BackUpAsync(db, isFull: false);
    }

    // The rows of an unfinished restore belong to no catalog, and would count as leftovers.
    public override Task AfterFaultsAsync(Client client, ISqlSession sql) =>
        _hasBegunToRestore ? RestoreAsync(client.Db, sql) : Task.CompletedTask;

    public override async Task CheckAsync(ShardForgeCluster db, ISqlSession sql)
    {
        SimulatedStore store = (SimulatedStore)Valuables.StoreOf(db);
        if (_hasBegunToRestore)
            await Valuables.CheckRowsAsync(db, Copy);
        await BackUpAsync(db, isFull: false);
        store.CutPower();
        if (_prunes && dice.OneIn(2))
            await Backups.PruneAsync(store, Chain, new() { KeepCount = 2, Force = true });

        List<BackupInfo> listed = await Backups.ListAsync(store, Chain).ToListAsync();
        foreach (Timestamp made in _prunes ? _backups[^1..] : _backups)
        {
            if (listed.Find(each => each.Timestamp == made) is not { Problem: null })
                Report.Fail($"The backup at {made} is not listed, or not whole.");
        }

        // A fault can take away history that the archive has not sent, which leaves a gap.
        BackupVerification verified = await store.AloneAsync(Backups.VerifyAsync(store, Chain, BackupCheck.Content, _data.Encryption));
        bool mayHaveGap = archives && (ErrorJudge.Since(TimeSpan.Zero) & (Effects.LostHistory | Effects.FullDisk)) != Effects.None;
        if (!verified.IsSound && !mayHaveGap)
            Report.Fail($"The backups are not sound: {string.Join(' ', verified.Problems)}");

        await _data.RestoreAsync(store, dice.OneIn(2) ? _backups[^1] : dice.Pick(listed).Timestamp);
        foreach (Timestamp promised in dice.Some(_recoveryPoints.Where(point => point > listed[0].Timestamp), 2))
        {
            Timestamp from = listed.Last(each => each.Timestamp <= promised).Timestamp;
            Timestamp[] moments = [.. Valuables.Moves.Where(move => move > from && move <= promised)];
            await _data.RestoreAsync(
                store, moments.Length == 0 ? promised : dice.Pick(promised, dice.Pick(moments), dice.Pick(moments).Previous));
            Report.Count("restores to a time");
        }

        await BrokenBackups.CheckAsync(store, _data, listed[^1].Timestamp, dice);
    }

    private Task BackUpAsync(Client client) =>
        client.Node.Process.Host.Index > 1 || !client.Dice.OneIn(archives ? 30 : 10) ? Task.CompletedTask
        : client.CallAsync("makes a backup", CallKind.Writes | CallKind.UsesStore, async _ =>
        {
            await BackUpAsync(client.Db, client.Dice.OneIn(4));
            if (_prunes && client.Dice.OneIn(2))
            {
                await Backups.PruneAsync(Valuables.StoreOf(client.Db), Chain, new() { KeepCount = client.Dice.Between(1, 2) },
                    cancellationToken: CancellationToken.None);
            }
        });

    private async Task BackUpAsync(ShardForgeCluster db, bool isFull)
    {
        Timestamp before = TimestampInvariants.Issued;
        BackupInfo made =
            await db.BackupAsync(Valuables.StoreOf(db),
                new() { Chain = Chain, Full = isFull, Encryption = _data.Encryption, Unencrypted = _data.Encryption is null });
        if (Valuables.Moves.Any(move => move > made.Timestamp && move <= before))
            Report.Fail($"A backup that was asked for after {before} is of {made.Timestamp}, and lacks a write.");
        _backups.Add(made.Timestamp);
    }

    // All processes restore the first backup into one new database of the same cluster, so one resumes what another has left.
    private Task RestoreAsync(Client client) => _prunes || _backups.Count == 0 || !client.Dice.OneIn(5) ? Task.CompletedTask
        : client.SqlAsync("restores the database", CallKind.Writes | CallKind.MayConflict | CallKind.UsesStore,
            sql => RestoreAsync(client.Db, sql));

    private async Task RestoreAsync(ShardForgeCluster db, ISqlSession sql)
    {
        const string Find = $"select 1 from pg_database where datname = '{Copy}'";
        _hasBegunToRestore = true;
        try
        {
            RestoreOptions options =
                new() { Chain = Chain, AtTimestamp = _backups[0], TargetDatabase = Copy, Encryption = _data.Encryption };
            if (await sql.NumberAsync(Find) is null)
                await db.RestoreAsync(Valuables.StoreOf(db), options);
        }
        catch (InvalidOperationException error) when (error is not ObjectDisposedException)
        {
            if (await sql.NumberAsync(Find) is null)
                throw;
        }
    }

    // The end of an archiver sends what is pending, so short lives make many segments.
    private Task ArchiveAsync(Client client) => client.CallAsync("archives", CallKind.Writes | CallKind.UsesStore, async _ =>
    {
        BackupArchive archive = await client.Db.StartArchiveAsync(Valuables.StoreOf(client.Db),
            new() { Chain = Chain, Encryption = _data.Encryption, Unencrypted = _data.Encryption is null }, CancellationToken.None);
        await using (archive)
        {
            for (int left = client.Dice.Pick(3, 10, 100); left > 0 && !client.IsStopping; left--)
            {
                await Task.Delay(300, CancellationToken.None);
                _recoveryPoints.Add(archive.RestorableUntil);
            }
        }

        _recoveryPoints.Add(archive.RestorableUntil);
    });
}
