using System.Buffers.Binary;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.PgCatalog;
using ShardForge.Sql.PgWire.Login;
using ShardForge.Sql.PgWire.Messages;
using ShardForge.Sql.Rows.Feed;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Session;
using ShardForge.Sql.Session.Slots;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Times;

namespace ShardForge.Sql.PgWire.Streaming;

/// <summary>The CopyBoth exchange of START_REPLICATION: changes and keepalives go out, and the consumer's positions come in.</summary>
/// <remarks><code>
/// keepalive   'k' | position 8 | time 8 | asks for a reply 1
/// status      'r' | written 8 | flushed 8 | applied 8 | time 8 | asks for a reply 1
/// </code>
/// Three loops run until one of them ends: decoding, receiving, and a clock that stores the flushed position and sends keepalives. They
/// are apart so that neither side ever waits to write while the other one does.
/// </remarks>
internal sealed class SlotStream : IDisposable
{
    private const int MessageBytesMax = 1_024;

    private static readonly TimeSpan s_tick = TimeSpan.FromMilliseconds(100), s_second = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan s_keepalive = TimeSpan.FromSeconds(5), s_quiet = TimeSpan.FromSeconds(15);

    private readonly ClientConnection _connection;
    private readonly ClientChannel _channel;
    private readonly SqlSession _session;
    private readonly SessionSlots.Use _use;
    private readonly OutputOptions _options;
    private readonly TimeProvider _time;
    private readonly TimeSpan _timeout;
    private readonly CancellationTokenSource _silence;
    private readonly SemaphoreSlim _sending = new(1, 1);
    private readonly MessageWriter _changes;
    private readonly Lock _gate = new();
    private SlotActivity _state;
    private ulong _encoded, _lastCommit, _confirmed, _keepalive;
    private Timestamp _start;
    private long _heardAt, _toldAt;
    private bool _addsOne;
    private volatile bool _owesReply;

    public SlotStream(ClientConnection connection, ClientChannel channel, SqlSession session, SessionSlots.Use use, Timestamp requested,
        OutputOptions options)
    {
        Timestamp start = Timestamp.Later(requested, use.Slot.Start);
        (_connection, _channel, _session, _use, _time) = (connection, channel, session, use, session.Engine.Client.Context.TimeProvider);
        long timeout = SettingParser.ToMilliseconds("wal_sender_timeout", session.Settings.Get("wal_sender_timeout"));
        _timeout = timeout == 0 ? Timeout.InfiniteTimeSpan : TimeSpan.FromMilliseconds(timeout);
        _silence = new CancellationTokenSource(_timeout, _time);
        _changes = channel.CreateWriter();
        _changes.Settings = session.Settings;
        (Output, _options) = (new PgOutput(_changes, options.IsBinary, _time), options);
        (_encoded, _confirmed, _heardAt) = (start.Value, use.Slot.Confirmed.Value, _time.GetTimestamp());

        // The consumer may have left out transactions by its starting point, and has still to confirm those.
        (_start, _lastCommit) = (use.Slot.Start, start > use.Slot.Start ? start.Value : 0);
        session.Activity.Slot = _state = new SlotActivity(use.Slot.Name) { State = "catchup", Sent = start.Value };
        _keepalive = KeepalivePosition;
    }

    public PgOutput Output { get; }

    public ReplicationSlot Slot => _use.Slot;

    public bool IsFull => _changes.IsFull;

    // Some consumers confirm one more than they were told, and the next commit may be at the very position that the stream has reached.
    private ulong KeepalivePosition => _encoded == _lastCommit ? _encoded : _encoded - 1;

    /// <summary>Streams until the consumer sends CopyDone, and answers that.</summary>
    public async Task RunAsync(CancellationToken cancellationToken)
    {
        using CancellationTokenRegistration silent = _silence.Token.Register(_connection.Drop);
        using CancellationTokenSource ending = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken, _connection.Closing);
        SlotDecoder decoder = new(_session, _options, this, new Timestamp(_encoded).Previous, ending.Token);
        try
        {
            await decoder.OpenAsync().ConfigureAwait(false);
            _channel.Writer.Begin('W');
            _channel.Writer.WriteByte(0);
            _channel.Writer.WriteInt16(0);
            _channel.Writer.End();
            await SendKeepaliveAsync(asksForReply: false).ConfigureAwait(false);
            Task[] loops = [ReceiveAsync(ending.Token), KeepTimeAsync(ending.Token), decoder.RunAsync()];
            Task first = await Task.WhenAny(loops).ConfigureAwait(false);
            await ending.CancelAsync().ConfigureAwait(false);
            await Task.WhenAll(loops).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);

            // A consumer that has disconnected may have confirmed a position with its last bytes.
            await ConfirmAsync(_session.Engine.Client.Context.Stopping)
                .ConfigureAwait(first.IsCompletedSuccessfully ? ConfigureAwaitOptions.None : ConfigureAwaitOptions.SuppressThrowing);
            await first.ConfigureAwait(false);
        }
        catch (HistoryGoneException)
        {
            throw SessionSlots.Lost(_use.Slot.Name);
        }
        catch (OperationCanceledException) when (_connection.Closing.IsCancellationRequested)
        {
            throw _session.Lease.Terminate("terminating connection due to administrator command");
        }

        _channel.Writer.Write('c');
    }

    /// <summary>Notes that all commits up to a timestamp have been written to <see cref="Output"/>.</summary>
    public void Reach(Timestamp at, bool isCommit)
    {
        Volatile.Write(ref _encoded, at.Next.Value);
        if (isCommit)
            Volatile.Write(ref _lastCommit, at.Next.Value);
    }

    /// <summary>Sends what has been written, and waits if the consumer reads slowly.</summary>
    /// <param name="isCaughtUp">Whether there is nothing more to send, which a keepalive then tells.</param>
    public async ValueTask FlushAsync(bool isCaughtUp = false)
    {
        await _sending.WaitAsync(_connection.Aborted).ConfigureAwait(false);
        try
        {
            await _changes.FlushAsync(_connection.Aborted).ConfigureAwait(false);
            _keepalive = KeepalivePosition;
            Report(state => state with { Sent = _encoded, State = isCaughtUp ? "streaming" : state.State });
            if (isCaughtUp && _encoded > _lastCommit)
                await SendKeepaliveAsync(asksForReply: false).ConfigureAwait(false);
        }
        finally
        {
            _sending.Release();
        }
    }

    public void Dispose()
    {
        _changes.Dispose();
        _silence.Dispose();
        _sending.Dispose();
    }

    private void Report(Func<SlotActivity, SlotActivity> change)
    {
        lock (_gate)
            _session.Activity.Slot = _state = change(_state);
    }

    private ValueTask SendKeepaliveAsync(bool asksForReply)
    {
        (_owesReply, _toldAt) = (false, _time.GetTimestamp());
        MessageWriter writer = _channel.Writer;
        writer.Begin('d');
        writer.WriteByte((byte)'k');
        writer.WriteInt64((long)_keepalive);
        writer.WriteInt64(Timestamps.ToMicroseconds(_time.GetUtcNow()));
        writer.WriteByte((byte)(asksForReply ? 1 : 0));
        writer.End();
        return writer.FlushAsync(_connection.Aborted);
    }

    private async Task ReceiveAsync(CancellationToken ending)
    {
        MessageReader reader = _channel.Reader;
        while (await reader.ReadAsync(MessageBytesMax, ending).ConfigureAwait(false) && reader.Type != 'X')
        {
            _silence.CancelAfter(_timeout);
            Volatile.Write(ref _heardAt, _time.GetTimestamp());
            if (reader.Type == 'c')
                return;
            if (reader.Type != 'd')
                throw new SqlException(SqlState.ProtocolViolation, $"invalid standby message type \"{(char)reader.Type}\"");
            Read(new MessageBody(reader.Body));
        }

        throw new EndOfStreamException("The consumer of a replication slot has disconnected.");
    }

    private void Read(MessageBody body)
    {
        byte kind = body.ReadByte();
        if (kind == 'h')
            return;
        if (kind != 'r')
            throw new SqlException(SqlState.ProtocolViolation, $"unexpected message type \"{(char)kind}\"");

        (ulong written, ulong flushed, ulong applied) = (ReadPosition(ref body), ReadPosition(ref body), ReadPosition(ref body));
        body.Take(sizeof(long));
        if (body.ReadByte() != 0)
            _owesReply = true;
        long now = Timestamps.ToMicroseconds(_time.GetUtcNow());
        Report(state => state with { Written = written, Flushed = Math.Max(flushed, state.Flushed), Applied = applied, RepliedAt = now });
    }

    // Commits below feature level 7 can be adjacent, so that one more than the end of a commit is the end of the next. A consumer that adds
    // one shows that when it confirms a Relation message, whose position is zero.
    private ulong ReadPosition(ref MessageBody body)
    {
        ulong position = BinaryPrimitives.ReadUInt64BigEndian(body.Take(sizeof(ulong)));
        _addsOne |= position == 1;

        // A position that was never sent would make the slot skip changes.
        return Math.Min(_addsOne && position > 0 ? position - 1 : position, Volatile.Read(ref _encoded));
    }

    private async Task KeepTimeAsync(CancellationToken ending)
    {
        for (long storedAt = _time.GetTimestamp(); ;)
        {
            await Task.Delay(s_tick, _time, ending).ConfigureAwait(false);
            bool isSilent = _timeout > TimeSpan.Zero && _time.GetElapsedTime(Volatile.Read(ref _heardAt)) > _timeout / 2;
            TimeSpan sinceTold = _time.GetElapsedTime(_toldAt);
            if ((_owesReply || isSilent || sinceTold > s_keepalive) && await _sending.WaitAsync(0, ending).ConfigureAwait(false))
            {
                try
                {
                    await SendKeepaliveAsync(asksForReply: isSilent).ConfigureAwait(false);
                }
                finally
                {
                    _sending.Release();
                }
            }

            // Progress without a transaction is stored once a second. A slot that does not move is checked all the same.
            TimeSpan pause = _state.Flushed <= _confirmed ? s_keepalive : _confirmed < Volatile.Read(ref _lastCommit) ? s_tick : s_second;
            if (_time.GetElapsedTime(storedAt) < pause)
                continue;
            storedAt = _time.GetTimestamp();
            try
            {
                await StoreAsync(ending).ConfigureAwait(false);
            }
            catch (Exception error) when (SystemTransactions.IsOutage(error))
            {
                // The next tick tries again, or ends the loop.
            }
        }
    }

    private Task ConfirmAsync(CancellationToken cancellationToken) =>
        _state.Flushed > _confirmed ? StoreAsync(cancellationToken) : Task.CompletedTask;

    private async Task StoreAsync(CancellationToken cancellationToken)
    {
        // Some consumers confirm only transactions. Their slot must not be invalidated because its tables have been quiet for a day.
        SlotActivity state = _state;
        (ulong flushed, Timestamp sent) = (Math.Max(state.Flushed, _confirmed), new Timestamp(state.Sent));
        Timestamp start = flushed >= Volatile.Read(ref _lastCommit) && sent.Time - _start.Time > s_quiet ? sent : _start;
        await _session.Slots.ConfirmAsync(_use, new Timestamp(flushed), start, cancellationToken).ConfigureAwait(false);
        (_confirmed, _start) = (flushed, start);
    }
}
