using System.IO.Pipes;
using System.Net;
using System.Runtime.CompilerServices;
using ShardForge.Admin;
using ShardForge.Network;
using ShardForge.Node;
using ShardForge.Node.Clients;
using ShardForge.Node.Membership;

namespace ShardForge.Tests.Simulation;

/// <summary>Lets two processes of a machine share its simulated disk. Their local pipe is a simulated connection.</summary>
internal static class SharedDirectories
{
    private const int PipePort = 7401;

    private static readonly ConditionalWeakTable<object, ITransportListener> s_ports = [];

    private static ITransport Transport => Scheduler.Current.Process.Transport!;

    // The library shares only a real directory.
    [Hook(typeof(SharedDirectory), nameof(SharedDirectory.For))]
    public static SharedDirectory? ShareDirectory(ShardForgeConfig config, NodeEnvironment environment) =>
        config.ShareDirectory && !LocalHost.WithRole(config, environment).Role.IsClient ? new(config, environment) : null;

    [Hook(typeof(DirectoryEndPoint), nameof(DirectoryEndPoint.FindPipes))]
    public static IReadOnlyList<string> FindPipes(object directory) => ["pipe"];

    [Hook(typeof(LocalPipe), nameof(LocalPipe.TryOpen))]
    public static LocalPipe? OpenPipe(Func<PipeStream, Task> serve, object findAddresses, string nodeId, object logger)
    {
        // The result only stands for the listener until ClosePipe.
        LocalPipe handle = (LocalPipe)RuntimeHelpers.GetUninitializedObject(typeof(LocalPipe));
        Report.Watch(AcceptAsync(s_ports.GetValue(handle, static _ => Transport.Listen(new IPEndPoint(IPAddress.Any, PipePort)))));
        return handle;

        async Task AcceptAsync(ITransportListener port)
        {
            while (await port.AcceptAsync(CancellationToken.None) is SimulatedConnection connection)
                _ = ServeAsync(new Pipe(connection.AsStream()));
        }

        async Task ServeAsync(Pipe pipe)
        {
            await using (pipe)
                await serve(pipe);
        }
    }

    [Hook(typeof(LocalPipe), nameof(LocalPipe.DisposeAsync))]
    public static ValueTask ClosePipe(object handle)
    {
        if (s_ports.TryGetValue(handle, out ITransportListener? port))
            port.Dispose();
        return default;
    }

    [Hook(typeof(LocalPipe), nameof(LocalPipe.TryConnectAsync))]
    public static async Task<PipeStream?> ConnectPipeAsync(string address, TimeSpan limit, CancellationToken cancellationToken)
    {
        try
        {
            IPEndPoint owner = SimulatedNetwork.AddressOf(Scheduler.Current.Process.Host, PipePort);
            return new Pipe(((SimulatedConnection)await Transport.ConnectAsync(owner, cancellationToken)).AsStream());
        }
        catch (IOException)
        {
            return null;
        }
    }

    private sealed class Pipe(Stream inner) : PipeStream(PipeDirection.InOut, bufferSize: 0)
    {
        public override ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default) =>
            inner.ReadAsync(buffer, cancellationToken);

        public override ValueTask WriteAsync(ReadOnlyMemory<byte> buffer, CancellationToken cancellationToken = default) =>
            inner.WriteAsync(buffer, cancellationToken);

        public override Task FlushAsync(CancellationToken cancellationToken) => Task.CompletedTask;

        protected override void Dispose(bool disposing)
        {
            inner.Dispose();
            base.Dispose(disposing);
        }
    }
}
