using System.Security.Cryptography;
using System.Text;
using ShardForge.Sql.PgWire;

namespace ShardForge.Hosting.Connections;

/// <summary>Chooses the address in an application's connection string. Thread-safe.</summary>
internal static class SocketAddresses
{
    private const int NameLengthMax = 40, HashBytes = 6;

    // The sockets that this process has had, and whether it still has them.
    private static readonly Dictionary<string, bool> s_used = new(StringComparer.Ordinal);
    private static readonly Lock s_gate = new();

    /// <summary>
    /// Returns the default directory. It depends on no user, variable or data directory, because those differ between copies.
    /// </summary>
    public static string DirectoryOf(string application)
    {
        string name = string.Concat(application.Where(static each => char.IsAsciiLetterOrDigit(each) || each is '.' or '-' or '_')
            .Take(NameLengthMax));
        if (name != application)
            name += $"-{Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(application)), 0, HashBytes)}";
        return Path.Combine(OperatingSystem.IsWindows() ? Environment.GetFolderPath(Environment.SpecialFolder.CommonApplicationData)
            : "/tmp", $"shardforge.{name}");
    }

    /// <summary>
    /// Returns the first port number that no other host of this process has. Hosts of tests that run in parallel have different databases,
    /// and only their connection strings can tell their connections apart.
    /// </summary>
    public static int TakePort(string directory)
    {
        int port = PrivateListener.DefaultPort;
        bool wasUsed;
        lock (s_gate)
        {
            while (s_used.GetValueOrDefault(PrivateSocketDirectory.PathOf(directory, port)))
                port++;
            wasUsed = s_used.ContainsKey(PrivateSocketDirectory.PathOf(directory, port));
            s_used[PrivateSocketDirectory.PathOf(directory, port)] = true;
        }

        // Npgsql's static pools outlive a host, and would hand out the connections that its node has closed.
        if (wasUsed)
            Type.GetType("Npgsql.NpgsqlConnection, Npgsql")?.GetMethod("ClearAllPools")?.Invoke(obj: null, parameters: null);
        return port;
    }

    public static void Release(string directory, int port)
    {
        lock (s_gate)
            s_used[PrivateSocketDirectory.PathOf(directory, port)] = false;
    }
}
