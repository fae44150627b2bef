using System.Security.Cryptography;
using System.Text;
using Microsoft.Extensions.Hosting;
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
    /// Returns the default directory, such as <c>/tmp/shardforge.Shop+orders@staging</c>. It names the deployment, and leaves out a default
    /// cluster name and the environment Production. It depends on no user or data directory, because those differ between copies.
    /// </summary>
    public static string DirectoryOf(string application, string? cluster, string? environment)
    {
        List<(string Sign, string Text)> parts = [("", application)];
        if (cluster is not (null or ShardForgeConfig.DefaultClusterName))
            parts.Add(("+", cluster));
        if (environment is { Length: > 0 } && !environment.Equals(Environments.Production, StringComparison.OrdinalIgnoreCase))
            parts.Add(("@", environment.ToLowerInvariant()));
        string name = string.Concat(parts.SelectMany(static part => part.Sign + Clean(part.Text)).Take(NameLengthMax));
        if (name != string.Concat(parts.Select(static part => part.Sign + part.Text)))
        {
            byte[] whole = Encoding.UTF8.GetBytes(string.Join('\0', parts.Select(static part => part.Sign + part.Text)));
            name += $"-{Convert.ToHexStringLower(SHA256.HashData(whole), 0, HashBytes)}";
        }

        return Path.Combine(OperatingSystem.IsWindows() ? Environment.GetFolderPath(Environment.SpecialFolder.CommonApplicationData)
            : "/tmp", $"shardforge.{name}");

        static string Clean(string text) =>
            string.Concat(text.Where(static each => char.IsAsciiLetterOrDigit(each) || each is '.' or '-' or '_'));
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
