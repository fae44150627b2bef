using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.PgCatalog;
using ShardForge.Sql.PgWire.Login;
using ShardForge.Sql.PgWire.Queries;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Rows.Feed;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Session;
using ShardForge.Sql.Session.Slots;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.PgWire.Streaming;

/// <summary>Runs the replication commands of a connection that was opened with <c>replication=database</c>.</summary>
internal sealed class ReplicationCommands(ClientConnection connection, ClientChannel channel, SqlSession session)
{
    private bool _hasExported;

    /// <returns>False if the text is SQL.</returns>
    public async ValueTask<bool> TryRunAsync(string text)
    {
        // The snapshot of a new slot can be imported until the connection's next command.
        if (_hasExported)
            (session.Activity.Snapshots, _hasExported) = (null, false);
        if (ReplicationCommand.Parse(text) is not { } command)
            return false;
        if (session.Transaction.Status == TransactionStatus.Failed)
        {
            throw new SqlException(
                SqlState.FailedTransaction, "current transaction is aborted, commands ignored until end of transaction block");
        }

        session.Client!.BeginQuery(text);
        try
        {
            await RunAsync(command, connection.Running.Begin(TimeSpan.Zero)).ConfigureAwait(false);
        }
        finally
        {
            connection.Running.End();
        }

        channel.Writer.WriteCompletion(SessionStatements.Done(command.Tag), rowCount: 0);
        return true;
    }

    private async Task RunAsync(ReplicationCommand command, CancellationToken cancellationToken)
    {
        switch (command.Tag)
        {
            case ReplicationCommand.Identify:
                Timestamp now = await session.Engine.Client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false);
                await WriteRowAsync(("systemid", Cell.Digits(session.Engine.SystemId)), ("timeline", Cell.Number(1)),
                    ("xlogpos", Cell.Text(SlotActivity.Show(now.Next))), ("dbname", Cell.Text(session.DatabaseName))).ConfigureAwait(false);
                break;
            case ReplicationCommand.Create:
                await CreateAsync(command, cancellationToken).ConfigureAwait(false);
                break;
            case ReplicationCommand.Drop:
                await session.Slots.DropAsync(command.Slot, command.Waits, cancellationToken).ConfigureAwait(false);
                break;
            default:
                await StartAsync(command, cancellationToken).ConfigureAwait(false);
                break;
        }
    }

    private async Task CreateAsync(ReplicationCommand command, CancellationToken cancellationToken)
    {
        (string? snapshot, bool isTwoPhase) = ("export", false);
        foreach (OptionItem option in command.Options)
        {
            // Every slot survives a failover.
            if (option.Name == "snapshot")
                snapshot = option.Value;
            else if (option.Name is "two_phase" or "failover")
                isTwoPhase |= option.ToBoolean() && option.Name == "two_phase";
            else
                throw new SqlException(SqlState.SyntaxError, $"unrecognized option: {option.Name}");
        }

        CheckTransaction(snapshot);
        ReplicationSlot slot = await session.Slots
            .CreateAsync(command.Slot, command.Plugin, command.IsTemporary, isTwoPhase, cancellationToken).ConfigureAwait(false);
        string? name = snapshot == "export" ? ExportedSnapshots.IdOf(session, slot.Confirmed.Previous) : null;
        if (name is not null)
            (session.Activity.Snapshots, _hasExported) = ([name], true);
        if (snapshot == "use")
            await ExportedSnapshots.UseAsync(session, slot.Confirmed.Previous, cancellationToken).ConfigureAwait(false);
        await WriteRowAsync(("slot_name", Cell.Text(slot.Name)), ("consistent_point", Cell.Text(SlotActivity.Show(slot.Confirmed))),
            ("snapshot_name", Cell.Text(name)), ("output_plugin", Cell.Text(ReplicationSlot.Plugin))).ConfigureAwait(false);
    }

    private void CheckTransaction(string? snapshot)
    {
        SessionTransaction transaction = session.Transaction;
        string? refusal = snapshot switch
        {
            "nothing" => null,
            "export" => transaction.Status == TransactionStatus.Idle ? null : "must not be called inside a transaction",
            "use" => transaction.Status == TransactionStatus.Idle ? "must be called inside a transaction"
                : transaction.Level != SqlIsolationLevel.RepeatableRead ? "must be called in REPEATABLE READ isolation mode transaction"
                : transaction.IsUsed ? "must be called before any query" : null,
            _ => throw new SqlException(SqlState.InvalidParameterValue,
                $"unrecognized value for CREATE_REPLICATION_SLOT option \"snapshot\": \"{snapshot}\""),
        };
        if (refusal is not null)
            throw new SqlException(SqlState.ActiveTransaction, $"CREATE_REPLICATION_SLOT ... (SNAPSHOT '{snapshot}') {refusal}");
    }

    private async Task StartAsync(ReplicationCommand command, CancellationToken cancellationToken)
    {
        if (session.Transaction.Status != TransactionStatus.Idle)
            throw new SqlException(SqlState.ActiveTransaction, "START_REPLICATION cannot run inside a transaction block");
        using SessionSlots.Use use = await session.Slots.TakeToReadAsync(command.Slot, cancellationToken).ConfigureAwait(false);
        OutputOptions options = ReadOptions(command.Options);
        if (command.Position > (await session.Engine.Client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false)).Next)
        {
            throw new SqlException(SqlState.InvalidParameterValue,
                $"requested starting point {SlotActivity.Show(command.Position)} is ahead of this cluster's clock");
        }

        session.Audit.NoteSlot("stream", $"{command.Slot}, publications {string.Join(", ", options.Publications)}");
        using SlotStream stream = new(connection, channel, session, use, command.Position, options);
        await stream.RunAsync(cancellationToken).ConfigureAwait(false);
        channel.Writer.WriteCompletion(SessionStatements.Done("COPY"), rowCount: 0);
    }

    // A transaction is sent after its commit whatever `streaming` allows. No change has an origin.
    private static OutputOptions ReadOptions(IReadOnlyList<OptionItem> options)
    {
        (string? version, string[] publications, bool isBinary, bool sendsMessages) = (null, [], false, false);
        foreach (OptionItem option in options)
        {
            switch (option.Name, option.Value?.ToUpperInvariant())
            {
                case ("proto_version", var number):
                    version = number;
                    break;
                case ("publication_names", _):
                    publications = SettingParser.SplitNames(option.Value ?? "");
                    break;
                case ("binary", _):
                    isBinary = option.ToBoolean();
                    break;
                case ("messages", _):
                    sendsMessages = option.ToBoolean();
                    break;
                case ("streaming", "PARALLEL") or ("origin", "ANY" or "NONE"):
                    break;
                case ("streaming" or "two_phase", _):
                    if (option.ToBoolean() && option.Name == "two_phase")
                        throw SqlException.NotSupported("Decoding of two-phase commits");
                    break;
                default:
                    throw new SqlException(SqlState.InvalidParameterValue, $"unrecognized pgoutput option: {option.Name} {option.Value}");
            }
        }

        return version is null || publications is [] ? throw new SqlException(
                SqlState.InvalidParameterValue, $"option \"{(version is null ? "proto_version" : "publication_names")}\" missing")
            : version is "1" or "2" or "3" or "4" ? new(publications, isBinary, sendsMessages)
            : throw new SqlException(SqlState.FeatureNotSupported, $"client sent proto_version={version} but server only supports 1 to 4");
    }

    private async Task WriteRowAsync(params (string Name, SqlValue Value)[] cells)
    {
        List<SqlValue[]> rows = [[.. cells.Select(static cell => cell.Value)]];
        StatementResult result = new()
        {
            Tag = "",
            Columns = [.. cells.Select(static cell =>
                new ResultColumn(cell.Name, cell.Name == "timeline" ? SqlTypes.Int8 : SqlTypes.Text, TypeModifier.None))],
            Rows = new[] { rows }.ToAsyncEnumerable(),
        };
        ResultCursor.WriteColumns(channel.Writer, result.Columns, default);
        ResultCursor cursor = new(result, default);
        await using (cursor.ConfigureAwait(false))
            await cursor.WriteAsync(channel.Writer, rowsMax: 0, session.Context, connection.Aborted).ConfigureAwait(false);
    }
}
