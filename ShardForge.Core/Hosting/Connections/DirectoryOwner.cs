using System.IO.Pipes;
using System.Net.Sockets;
using System.Text;
using Microsoft.Extensions.Logging;
using ShardForge.Admin;

namespace ShardForge.Hosting.Connections;

/// <summary>Leads a tool that has built the host, such as <c>dotnet ef</c>, to the application that has its data directory.</summary>
/// <remarks>
/// The owner tells the path of its inbox (<see cref="SharedSocket"/>) through a pipe that is named after the directory. The tool's own
/// socket would not do, because the tool may run in another environment, or with another directory.
/// </remarks>
internal static class DirectoryOwner
{
    private const string PipeKind = "sf-host";

    private static readonly TimeSpan s_connectLimit = TimeSpan.FromMilliseconds(500), s_answerLimit = TimeSpan.FromSeconds(10);

    /// <returns>Null if the node has no directory, or admits no other programs.</returns>
    public static LocalPipe? TryAnnounce(ShardForgeCluster node, string inbox, ILogger logger) =>
        node is { IsClientNode: false, Node.Config: { DataDirectory: { } directory, LocalAdministration: true, ShareDirectory: false } }
            ? LocalPipe.TryOpen(node.Node.WhileInPlace(pipe => TellAsync(pipe, inbox)),
                () => PipeAddress.Candidates(directory, PipeKind), node.NodeId, logger)
            : null;

    /// <returns>Whether a running application has taken the client.</returns>
    public static async Task<bool> TryPassAsync(ShardForgeConfig config, Socket client)
    {
        if (config is not { DataDirectory: { Length: > 0 } directory, ShareDirectory: false })
            return false;
        using CancellationTokenSource limit = new(s_answerLimit);
        foreach (string address in PipeAddress.Candidates(directory, PipeKind))
        {
            if (await LocalPipe.TryConnectAsync(address, s_connectLimit, limit.Token).ConfigureAwait(false) is not { } pipe)
                continue;
            using StreamReader answer = new(pipe);
            if (await answer.ReadLineAsync(limit.Token).ConfigureAwait(false) is { } inbox && SharedSocket.TryPassTo(inbox, client))
                return true;
        }

        return false;
    }

    private static async Task TellAsync(PipeStream pipe, string inbox) =>
        await pipe.WriteAsync(Encoding.UTF8.GetBytes($"{inbox}\n")).AsTask().ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
}
