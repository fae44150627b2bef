using System.Collections.Concurrent;
using System.Net;
using System.Runtime.CompilerServices;

namespace ShardForge.Admin;

/// <summary>A client that administers a cluster from a process that is not one of its nodes. Thread-safe.</summary>
/// <remarks>
/// Concurrent calls use separate, pooled connections. A call that loses its connection is not retried: you can repeat a read, but a change
/// may already have taken effect.
/// </remarks>
public sealed class AdminConnection : AdminClient, IAsyncDisposable
{
    private static readonly TimeSpan s_keptFor = TimeSpan.FromMinutes(1);
    private static readonly TimeSpan s_connectLimit = TimeSpan.FromSeconds(5);

    private readonly Func<CancellationToken, Task<AdminStream>> _connect;
    private readonly ConcurrentStack<AdminStream> _idle = new();
    private volatile bool _isDisposed;

    private AdminConnection(Func<CancellationToken, Task<AdminStream>> connect) => _connect = connect;

    /// <summary>Connects to the node that runs on a data directory of this machine, as the same user.</summary>
    /// <param name="dataDirectory">The node's <see cref="P:ShardForge.ShardForgeConfig.DataDirectory"/>, by any path that resolves to
    /// it.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>The connection, or null if no node answers because it is stopped, belongs to another user, or runs without
    /// <see cref="P:ShardForge.ShardForgeConfig.LocalAdministration"/>.</returns>
    public static async Task<AdminConnection?> TryOpenAsync(string dataDirectory, CancellationToken cancellationToken = default)
    {
        ArgumentException.ThrowIfNullOrEmpty(dataDirectory);
        foreach (string address in PipeAddress.Candidates(dataDirectory))
        {
            if (await TryConnectAsync(address, cancellationToken).ConfigureAwait(false) is not { } first)
                continue;
            AdminConnection connection = new(async token =>
                await TryConnectAsync(address, token).ConfigureAwait(false)
                    ?? throw new ShardUnavailableException($"The node of {dataDirectory} does not answer any more. Nothing was done."));
            connection._idle.Push(first);
            return connection;
        }

        return null;
    }

    /// <summary>Connects to a node through its peer port, over TLS.</summary>
    /// <param name="node">Any node of the cluster.</param>
    /// <param name="tls">The administrator's certificate, which must be listed in the node's
    /// <see cref="PeerTlsOptions.AdminCertificates"/>, and the certificates that the client trusts.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <exception cref="ConfigurationException">The certificates cannot be used.</exception>
    /// <exception cref="ShardForgeException">The node does not answer, or does not authenticate this administrator; the message says
    /// why.</exception>
    public static async Task<AdminConnection> OpenAsync(EndPoint node, PeerTlsOptions tls, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(node);
        ArgumentNullException.ThrowIfNull(tls);
        PeerTlsOptions options = tls.WithFilesAsFunctions();
        options.Validate();
        AdminConnection connection = new(token => AdminDialer.DialAsync(node, options, token));
        connection._idle.Push(await connection._connect(cancellationToken).ConfigureAwait(false));
        return connection;
    }

    /// <inheritdoc/>
    public override async Task<byte[]?> GetAsync(
        ReadOnlyMemory<byte> key, ReadOptions? options = null, CancellationToken cancellationToken = default)
    {
        AdminRequest request = new()
        {
            Command = AdminCommand.Get,
            Key = key.ToArray(),
            At = options?.At,
            AtTimestamp = options?.AtTimestamp?.Value,
            MaxStaleness = options?.MaxStaleness,
        };
        return (await AskAsync<AdminValue>(request, cancellationToken).ConfigureAwait(false)).Value;
    }

    /// <inheritdoc/>
    public override async IAsyncEnumerable<ScanEntry> ScanAsync(
        KeyRange range, ScanOptions? options = null, [EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        AdminRequest request = new()
        {
            Command = AdminCommand.Scan,
            Start = range.Start.ToArray(),
            End = range.HasEnd ? range.End.ToArray() : null,
            Reverse = options?.Reverse ?? false,
            Limit = options?.Limit,
            At = options?.At,
            AtTimestamp = options?.AtTimestamp?.Value,
            MaxStaleness = options?.MaxStaleness,
        };
        AdminStream stream = await RentAsync(cancellationToken).ConfigureAwait(false);
        bool isComplete = false;
        try
        {
            await stream.SendAsync(request, cancellationToken).ConfigureAwait(false);
            while (!isComplete)
            {
                AdminFrame frame = await stream.ReceiveAsync(cancellationToken).ConfigureAwait(false);
                isComplete = frame.Kind == AdminFrameKind.Answer;
                foreach (AdminEntry entry in frame.Read(AdminJson.Default.IReadOnlyListAdminEntry))
                    yield return new ScanEntry(entry.Key, entry.Value) { ExpiresAt = entry.ExpiresAt };
            }
        }
        finally
        {
            // An abandoned scan closes its connection; otherwise its remaining frames would be read as the reply to the next request.
            await ReturnAsync(stream, isComplete).ConfigureAwait(false);
        }
    }

    /// <inheritdoc/>
    public override async IAsyncEnumerable<ChangeSet> WatchAsync(
        KeyRange range, FeedPosition from, [EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        AdminRequest request = new()
        {
            Command = AdminCommand.Watch,
            Start = range.Start.ToArray(),
            End = range.HasEnd ? range.End.ToArray() : null,
            AtTimestamp = from.Timestamp.Value,
        };

        // A watch never ends, so its connection is never returned to the pool.
        AdminStream stream = await RentAsync(cancellationToken).ConfigureAwait(false);
        await using (stream.ConfigureAwait(false))
        {
            await stream.SendAsync(request, cancellationToken).ConfigureAwait(false);
            while (await stream.ReceiveAsync(cancellationToken).ConfigureAwait(false) is { Kind: AdminFrameKind.Part } frame)
            {
                AdminChanges part = frame.Read(AdminJson.Default.AdminChanges);
                yield return new ChangeSet(new FeedPosition(new Timestamp(part.Position)),
                    [.. part.Changes.Select(static change => new KeyChange(change.Key, change.Value) { ExpiresAt = change.ExpiresAt })]);
            }
        }
    }

    /// <inheritdoc/>
    public override Task WriteAsync(WriteBatch batch, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(batch);
        AdminWrite[] writes = [.. batch.Operations.Select(static write => new AdminWrite(write.Key, write.Value, write.LifeMilliseconds))];
        return AskAsync<AdminValue>(new() { Command = AdminCommand.Write, Writes = writes }, cancellationToken);
    }

    /// <inheritdoc/>
    public override async Task<IAdminSqlSession> OpenSqlAsync(string? database = null, CancellationToken cancellationToken = default)
    {
        AdminStream stream = await RentAsync(cancellationToken).ConfigureAwait(false);
        if (string.IsNullOrEmpty(database))
            return new RemoteSqlSession(stream);
        try
        {
            await stream.SendAsync(new() { Command = AdminCommand.OpenDatabase, Database = database }, cancellationToken)
                .ConfigureAwait(false);
            await stream.ReceiveAsync(cancellationToken).ConfigureAwait(false);
            return new RemoteSqlSession(stream);
        }
        catch
        {
            await stream.DisposeAsync().ConfigureAwait(false);
            throw;
        }
    }

    /// <inheritdoc/>
    public override Task<IAdminSqlSession> OpenSqlAsRoleAsync(
        string role, bool readOnly, string? database = null, CancellationToken cancellationToken = default) =>
        throw new NotSupportedException("Only the node's own process can open a SQL session for a role.");

    /// <summary>Closes the idle connections; calls in progress continue. Safe to call twice.</summary>
    public async ValueTask DisposeAsync()
    {
        _isDisposed = true;
        while (_idle.TryPop(out AdminStream? stream))
            await stream.DisposeAsync().ConfigureAwait(false);
    }

    private static async Task<AdminStream?> TryConnectAsync(string address, CancellationToken cancellationToken) =>
        await LocalPipe.TryConnectAsync(address, TimeSpan.FromMilliseconds(500), cancellationToken).ConfigureAwait(false) is { } pipe
            ? new AdminStream(pipe, pipe, pipe) : null;

    private protected override async Task<T> AskAsync<T>(AdminRequest request, CancellationToken cancellationToken)
    {
        request = BackupRequests.ToWire(request);
        if (request.Objects is null)
            return await ExchangeAsync<T>(request, cancellationToken).ConfigureAwait(false);
        StoreLender lender = await StoreLender.StartAsync(
            request.Objects, await RentAsync(cancellationToken).ConfigureAwait(false), cancellationToken).ConfigureAwait(false);
        await using (lender.ConfigureAwait(false))
            return await ExchangeAsync<T>(request with { Store = lender.Id }, cancellationToken).ConfigureAwait(false);
    }

    private async Task<T> ExchangeAsync<T>(AdminRequest request, CancellationToken cancellationToken)
    {
        AdminStream stream = await RentAsync(cancellationToken).ConfigureAwait(false);
        bool isComplete = false;
        try
        {
            await stream.SendAsync(request, cancellationToken).ConfigureAwait(false);
            AdminFrame answer;
            while ((answer = await stream.ReceiveAsync(cancellationToken).ConfigureAwait(false)).Kind == AdminFrameKind.Part)
                (request.Backup?.Progress ?? request.Restore?.Progress)?.Report(answer.Read(AdminJson.Default.BackupProgress));
            isComplete = true;
            return BackupRequests.ReadAnswer<T>(answer, request);
        }
        finally
        {
            await ReturnAsync(stream, isComplete).ConfigureAwait(false);
        }
    }

    private async Task<AdminStream> RentAsync(CancellationToken cancellationToken)
    {
        ObjectDisposedException.ThrowIf(_isDisposed, this);
        while (_idle.TryPop(out AdminStream? stream))
        {
            // The node closes a connection that has been idle for five minutes, so old ones are not reused.
            if (stream.IdleFor < s_keptFor)
                return stream;
            await stream.DisposeAsync().ConfigureAwait(false);
        }

        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        limit.CancelAfter(s_connectLimit);
        try
        {
            return await _connect(limit.Token).ConfigureAwait(false);
        }
        catch (OperationCanceledException error) when (!cancellationToken.IsCancellationRequested)
        {
            throw new ShardUnavailableException(
                $"The node did not answer within {s_connectLimit.TotalSeconds:0} s. Nothing was done.", error);
        }
    }

    private async ValueTask ReturnAsync(AdminStream stream, bool isComplete)
    {
        if (!isComplete || _isDisposed)
        {
            await stream.DisposeAsync().ConfigureAwait(false);
            return;
        }

        stream.NoteIdle();
        _idle.Push(stream);
        if (_isDisposed)
            await DisposeAsync().ConfigureAwait(false);
    }
}
