using System.Net.Sockets;
using System.Security.Cryptography;
using System.Text;

namespace ShardForge.Hosting.Connections;

/// <summary>Shows that a process listens on a <see cref="SharedSocket"/>, also while that socket's files are deleted.</summary>
/// <remarks>
/// The mark is a name in Linux's abstract namespace of sockets (unix(7)), which has no file and ends with its process. Any user can reach
/// such a socket, so nothing is ever read from it. Other systems have no marks.
/// </remarks>
internal static class ProcessMark
{
    private const int HashBytes = 12;

    /// <returns>The mark of this process, which lasts until it is disposed, or null if there can be none.</returns>
    public static Socket? TrySet(string path) => TryUse(path, Environment.ProcessId, static (socket, address) => socket.Bind(address));

    public static bool IsSet(string path, int process)
    {
        using Socket? probe = TryUse(path, process, static (socket, address) => socket.Connect(address));
        return probe is not null;
    }

    private static Socket? TryUse(string path, int process, Action<Socket, UnixDomainSocketEndPoint> use)
    {
        if (!OperatingSystem.IsLinux())
            return null;
        string hash = Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(path)), 0, HashBytes);
        Socket socket = new(AddressFamily.Unix, SocketType.Dgram, ProtocolType.Unspecified);
        try
        {
            use(socket, new UnixDomainSocketEndPoint(FormattableString.Invariant($"\0shardforge-{hash}-{process}")));
            return socket;
        }
        catch (SocketException)
        {
            socket.Dispose();
            return null;
        }
    }
}
