using System.Buffers;
using ShardForge.Metadata.History;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.PgCatalog;
using ShardForge.Sql.Rows.Feed;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Session.Clients;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Transactions;
using ShardForge.Transactions.History;

namespace ShardForge.Sql.Session.Slots;

/// <summary>Creates, takes, advances and drops replication slots for one session (R170, R171). None of that is transactional.</summary>
internal sealed class SessionSlots(SqlSession session)
{
    public const int SlotsMax = 100;

    private static readonly SearchValues<char> s_nameCharacters = SearchValues.Create("abcdefghijklmnopqrstuvwxyz0123456789_");

    // A consumer that has just disconnected may still be storing its last position.
    private static readonly TimeSpan s_releaseWait = TimeSpan.FromSeconds(2), s_pause = TimeSpan.FromMilliseconds(50);

    private readonly StoreClient _client = session.Engine.Client;
    private readonly List<ReplicationSlot> _temporary = [];

    /// <exception cref="SqlException">42501: the role has neither REPLICATION nor SUPERUSER.</exception>
    public static void RequireAttribute(Role role, string action)
    {
        if (role.IsSuperuser || role.Has(RoleAttributes.Replication))
            return;
        throw new SqlException(SqlState.InsufficientPrivilege, $"permission denied to {action}")
        {
            Detail = $"Only roles with the REPLICATION attribute may {action}.",
        };
    }

    public static SqlException Lost(string name) =>
        new(SqlState.NotInRequiredState, $"can no longer get changes from replication slot \"{name}\"")
        {
            Detail = "It was invalidated, because it fell further behind than history.hold-age, a disk was full, or its hold was dropped.",
            Hint = "Drop the slot, create it again, and copy the tables anew.",
        };

    /// <summary>Runs <c>pg_current_wal_lsn</c>, its synonyms, <c>pg_logical_emit_message</c>, or a function that changes a slot.</summary>
    public async ValueTask<SqlValue> CallAsync(string function, SqlValue[] arguments, StatementRun run)
    {
        if (arguments is [])
            return ToLsn((await _client.TakeTimestampAsync(run.Cancellation).ConfigureAwait(false)).Next);
        if (function == SessionCallNode.EmitMessage)
            return ToLsn(await EmitAsync(arguments[0].Boolean, arguments[1].Text, arguments[2].Bytes, run).ConfigureAwait(false));
        RequireAttribute(run.Context.Server!.User, "use replication slots");
        string name = arguments[0].Text;
        if (function == "pg_drop_replication_slot")
        {
            await DropAsync(name, waits: false, run.Cancellation).ConfigureAwait(false);
            return Cell.Text("");
        }

        Timestamp position = function == "pg_replication_slot_advance"
            ? await AdvanceAsync(name, new Timestamp((ulong)arguments[1].Integer), run.Cancellation).ConfigureAwait(false)
            : (await CreateAsync(name, arguments[1].Text, isTemporary: arguments is [_, _, { Boolean: true }, ..],
                isTwoPhase: arguments is [_, _, _, { Boolean: true }], run.Cancellation).ConfigureAwait(false)).Confirmed;
        return SqlValue.From(new SqlRecord([SqlTypes.Name, SqlTypes.Lsn], [arguments[0], ToLsn(position)]));

        static SqlValue ToLsn(Timestamp position) => Cell.Number((long)position.Value);
    }

    /// <summary>Creates a slot at the present. A snapshot just before its position has everything that it will not deliver.</summary>
    public async Task<ReplicationSlot> CreateAsync(
        string name, string plugin, bool isTemporary, bool isTwoPhase, CancellationToken cancellationToken)
    {
        CheckName(name);
        if (plugin != ReplicationSlot.Plugin)
            throw new SqlException(SqlState.FeatureNotSupported, $"output plugin \"{plugin}\" is not supported") { Hint = "Use pgoutput." };
        if (isTwoPhase)
            throw SqlException.NotSupported("Decoding of two-phase commits");
        if (session.Transaction.Store?.Transaction.Writes.Count > 0)
        {
            throw new SqlException(
                SqlState.ActiveTransaction, "cannot create logical replication slot in transaction that has performed writes");
        }

        await MakeRoomAsync(name, cancellationToken).ConfigureAwait(false);

        // A crash after the hold leaves a hold without a slot, which the upkeep drops.
        ReplicationSlot slot = new(name, (long)(_client.Context.NextRandom() * uint.MaxValue), session.Engine.Database, default)
        {
            IsTemporary = isTemporary,
            User = session.ProcessId,
        };
        HistoryHolds holds = new(_client) { SkipsLostShards = true };
        HistoryHold hold = await holds
            .TakeAsync(slot.HoldName, at: null, SlotUpkeep.ReasonOf(slot), SlotUpkeep.LimitOf(_client), cancellationToken)
                .ConfigureAwait(false);
        slot = slot with { Confirmed = hold.At.Next, First = hold.At.Next };
        if (isTemporary)
            _temporary.Add(slot);
        if ((await ReplicationSlot.ChangeAsync(_client, name, old => old ?? slot, cancellationToken).ConfigureAwait(false))!.Id == slot.Id)
        {
            session.Audit.NoteSlot("create", name);
            return slot;
        }

        await holds.DropAsync(slot.HoldName, cancellationToken).ConfigureAwait(false);
        throw Exists(name);
    }

    public async Task DropAsync(string name, bool waits, CancellationToken cancellationToken)
    {
        using Use use = await TakeAsync(name, waits, cancellationToken).ConfigureAwait(false);
        await SlotUpkeep.DropAsync(_client, use.Slot, session.Audit.Actor, cancellationToken).ConfigureAwait(false);
        _temporary.RemoveAll(slot => slot.Name == name);
    }

    /// <summary>Takes a slot of this database in order to read from it.</summary>
    /// <exception cref="SqlException">42704: there is no such slot. 55006: it is active. 55000: it is lost.</exception>
    public async Task<Use> TakeToReadAsync(string name, CancellationToken cancellationToken)
    {
        Use use = await TakeAsync(name, waits: false, cancellationToken).ConfigureAwait(false);
        if (use.Slot is { IsLost: false } slot && slot.Database == session.Engine.Database)
            return use;
        use.Dispose();
        throw use.Slot.IsLost ? Lost(name)
            : new SqlException(SqlState.NotInRequiredState, $"replication slot \"{name}\" was not created in this database");
    }

    /// <summary>Stores the confirmed position and the next start, unless the slot has later ones.</summary>
    /// <exception cref="SqlException">The slot was invalidated, or another session has taken it while this node was cut off.</exception>
    public Task ConfirmAsync(Use use, Timestamp position, Timestamp start, CancellationToken cancellationToken) =>
        ReplicationSlot.ChangeAsync(_client, use.Slot.Name,
            slot => slot is null || (slot.Id, slot.UseCount) != (use.Slot.Id, use.Slot.UseCount)
                ? throw new SqlException(SqlState.ObjectInUse, $"replication slot \"{use.Slot.Name}\" was taken by another session")
                : slot.IsLost ? throw Lost(slot.Name)
                : slot with { Confirmed = Timestamp.Later(slot.Confirmed, position), Start = Timestamp.Later(slot.Start, start) },
            cancellationToken);

    /// <summary>Drops the session's temporary slots in the background. The upkeep drops those that this leaves.</summary>
    public void EndSession()
    {
        if (_temporary.Count > 0)
            _client.Context.Background.Track(DropTemporaryAsync());
    }

    /// <returns>A position that no other message has, and that is below the commit.</returns>
    private async ValueTask<Timestamp> EmitAsync(bool isTransactional, string prefix, byte[] content, StatementRun run)
    {
        if (!isTransactional)
        {
            throw new SqlException(SqlState.FeatureNotSupported, "logical messages outside a transaction are not supported")
            {
                Hint = "Pass true as the first argument.",
            };
        }

        // The query around such a function may have no commit.
        if (run.Context.Frame is { MayWrite: false })
            throw new SqlException(SqlState.FeatureNotSupported, "pg_logical_emit_message is not allowed in a non-volatile function");
        if (session.Transaction.ReadsPast)
            throw ITransactionBlock.ReadOnly("pg_logical_emit_message()");
        using TransactionStore.OpenBatch batch = await run.Transaction.BeginBatchAsync([], run.Cancellation).ConfigureAwait(false);
        Timestamp position = await _client.TakeTimestampAsync(run.Cancellation).ConfigureAwait(false);
        TransactionJournal.AddMessage(run.Transaction, run.Context.Server!.Catalog, prefix, content, position.Previous);
        return position.Previous;
    }

    private async Task DropTemporaryAsync()
    {
        try
        {
            foreach (ReplicationSlot slot in _temporary)
                await SlotUpkeep.DropAsync(_client, slot, session.Audit.Actor, _client.Context.Stopping).ConfigureAwait(false);
        }
        catch (Exception error) when (SystemTransactions.IsOutage(error))
        {
            // The upkeep finds that the session is gone.
        }
    }

    private static void CheckName(string name)
    {
        if (name.Length is 0 or > Identifiers.BytesMax)
        {
            throw new SqlException(name.Length == 0 ? SqlState.InvalidName : SqlState.NameTooLong,
                $"replication slot name \"{name}\" is too {(name.Length == 0 ? "short" : "long")}");
        }

        if (name.AsSpan().ContainsAnyExcept(s_nameCharacters))
        {
            throw new SqlException(SqlState.InvalidName, $"replication slot name \"{name}\" contains invalid character")
            {
                Hint = "Replication slot names may only contain lower case letters, numbers, and the underscore character.",
            };
        }
    }

    private static SqlException Exists(string name) => new(SqlState.DuplicateObject, $"replication slot \"{name}\" already exists");

    // The name is free if its slot only waits for the upkeep, because its database or its session has gone.
    private async Task MakeRoomAsync(string name, CancellationToken cancellationToken)
    {
        List<ReplicationSlot> slots = await ReplicationSlot.ReadAllAsync(_client, cancellationToken).ConfigureAwait(false);
        if (slots.Find(slot => slot.Name == name) is { } same)
        {
            CatalogImage cluster = await session.Engine.Catalogs.ReadLatestAsync(_client, cancellationToken).ConfigureAwait(false);
            if (cluster.Databases.Find(same.Database) is not null
                && (!same.IsTemporary || await IsUsedAsync(same, cancellationToken).ConfigureAwait(false)))
            {
                throw Exists(name);
            }

            await SlotUpkeep.DropAsync(_client, same, session.Audit.Actor, cancellationToken).ConfigureAwait(false);
        }
        else if (slots.Count >= SlotsMax)
        {
            throw new SqlException(SqlState.ConfigurationLimitExceeded, "all replication slots are in use")
            {
                Hint = $"A cluster has at most {SlotsMax} slots. Drop one that nobody needs.",
            };
        }
    }

    private async Task<Timestamp> AdvanceAsync(string name, Timestamp wanted, CancellationToken cancellationToken)
    {
        if (wanted.IsZero)
            throw new SqlException(SqlState.InvalidParameterValue, "invalid target WAL LSN");
        using Use use = await TakeToReadAsync(name, cancellationToken).ConfigureAwait(false);
        wanted = Timestamp.Earlier(wanted, (await _client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false)).Next);
        if (wanted < use.Slot.Confirmed)
        {
            throw new SqlException(SqlState.NotInRequiredState,
                $"cannot advance replication slot to {SlotActivity.Show(wanted)}, minimum is {SlotActivity.Show(use.Slot.Confirmed)}");
        }

        await ConfirmAsync(use, wanted, wanted, cancellationToken).ConfigureAwait(false);
        session.Audit.NoteSlot("advance", name);
        return wanted;
    }

    // The session shows the slot before it writes its id there, so whoever reads that id finds the session using it.
    private async Task<Use> TakeAsync(string name, bool waits, CancellationToken cancellationToken)
    {
        TimeProvider time = _client.Context.TimeProvider;
        session.Activity.Slot = new SlotActivity(name);
        try
        {
            for (long begun = time.GetTimestamp(); ; await Task.Delay(s_pause, time, cancellationToken).ConfigureAwait(false))
            {
                ReplicationSlot seen = (await ReplicationSlot.ReadAllAsync(_client, cancellationToken).ConfigureAwait(false))
                    .Find(slot => slot.Name == name)
                    ?? throw new SqlException(SqlState.UndefinedObject, $"replication slot \"{name}\" does not exist");
                if (seen.User != session.ProcessId && await IsUsedAsync(seen, cancellationToken).ConfigureAwait(false))
                {
                    if (waits || time.GetElapsedTime(begun) < s_releaseWait)
                        continue;
                    throw new SqlException(SqlState.ObjectInUse, $"replication slot \"{name}\" is active for PID {seen.User}");
                }

                ReplicationSlot mine = seen with { User = session.ProcessId, UseCount = seen.UseCount + 1 };
                if (await ReplicationSlot.ChangeAsync(_client, name, slot => slot == seen ? mine : slot, cancellationToken)
                    .ConfigureAwait(false) == mine)
                {
                    return new Use(mine, session.Activity);
                }
            }
        }
        catch
        {
            session.Activity.Slot = null;
            throw;
        }
    }

    private async Task<bool> IsUsedAsync(ReplicationSlot slot, CancellationToken cancellationToken) =>
        (await session.Engine.Clients.RunAsync(new ClientRequest(slot.User, IncludesInProcess: true), cancellationToken)
            .ConfigureAwait(false)).Exists(client => client.Uses(slot));

    /// <summary>A slot as it was when the session took it. Other sessions can take it once this is disposed.</summary>
    internal sealed class Use(ReplicationSlot slot, InProcessActivity activity) : IDisposable
    {
        public ReplicationSlot Slot => slot;

        public void Dispose() => activity.Slot = null;
    }
}
