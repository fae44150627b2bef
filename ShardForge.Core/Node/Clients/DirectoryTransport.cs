using System.IO.Pipelines;
using System.IO.Pipes;
using System.Net;
using ShardForge.Admin;
using ShardForge.Network;

namespace ShardForge.Node.Clients;

/// <summary>The address of whichever process owns a data directory.</summary>
internal sealed class DirectoryEndPoint(string directory) : EndPoint
{
    private const string PipeKind = "sf-clients";

    public IReadOnlyList<string> FindPipes() => PipeAddress.Candidates(directory, PipeKind);

    public override string ToString() => directory;
}

/// <summary>Reaches the owner of a shared directory over its local pipe, and all other nodes over the network.</summary>
internal sealed class DirectoryTransport(ITransport network) : ITransport
{
    private static readonly TimeSpan s_connectLimit = TimeSpan.FromMilliseconds(50);

    public ITransportListener Listen(EndPoint endPoint) => network.Listen(endPoint);

    public async ValueTask<ITransportConnection> ConnectAsync(EndPoint endPoint, CancellationToken cancellationToken)
    {
        if (endPoint is not DirectoryEndPoint owner)
            return await network.ConnectAsync(endPoint, cancellationToken).ConfigureAwait(false);
        foreach (string address in owner.FindPipes())
        {
            if (await LocalPipe.TryConnectAsync(address, s_connectLimit, cancellationToken).ConfigureAwait(false) is { } pipe)
                return new PipeConnection(pipe);
        }

        throw new IOException($"The process that has {owner} does not answer. It may be starting or stopping, lack ShareDirectory, or run "
            + "as another user. This one takes the directory over when it is free.");
    }
}

/// <summary>A peer connection over a local pipe, which it owns.</summary>
internal sealed class PipeConnection(PipeStream pipe) : ITransportConnection
{
    private const int BufferBytes = 64 * 1024;

    public PipeReader Input { get; } = PipeReader.Create(pipe, new StreamPipeReaderOptions(bufferSize: BufferBytes, leaveOpen: true));

    public PipeWriter Output { get; } =
        PipeWriter.Create(pipe, new StreamPipeWriterOptions(minimumBufferSize: BufferBytes, leaveOpen: true));

    public EndPoint? Local => null;

    public EndPoint? Remote => null;

    public bool IsPrivate => true;

    public void Abort()
    {
        try
        {
            Input.CancelPendingRead();
            Output.CancelPendingFlush();
        }
        catch (ObjectDisposedException)
        {
            // The reader has disposed the connection, perhaps because it was just woken. The caller may be a timer.
        }

        pipe.Dispose();
    }

    public async ValueTask DisposeAsync()
    {
        await Input.CompleteAsync().ConfigureAwait(false);

        // Whoever writes also flushes. With an error, the writer does not try that again on a pipe that may be closed.
        await Output.CompleteAsync(new IOException("The connection is closed.")).ConfigureAwait(false);
        await pipe.DisposeAsync().ConfigureAwait(false);
    }
}
