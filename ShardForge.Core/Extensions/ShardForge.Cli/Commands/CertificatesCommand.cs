using System.CommandLine;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;

namespace ShardForge.Cli.Commands;

/// <summary>The command <c>certificates</c>, which writes the files for TLS between nodes, to SQL clients and to administrators.</summary>
internal static class CertificatesCommand
{
    private const string AuthorityName = "authority", SqlName = "sql";
    private const int DefaultDays = 365;
    private const UnixFileMode Private = UnixFileMode.UserRead | UnixFileMode.UserWrite;
    private const UnixFileMode Public = Private | UnixFileMode.GroupRead | UnixFileMode.OtherRead;

    public static Command Create(ToolHost host)
    {
        Argument<string> folder = new("folder") { Description = "Where the files go. If it has an authority, that one signs." };
        Argument<string[]> nodes = new("nodes") { Description = "A name for each node's certificate.", Arity = ArgumentArity.ZeroOrMore };
        Option<string[]> sql = new("--sql")
        {
            Description = "A host name or IP address that SQL clients connect to, for sql.pem. May be repeated.",
            HelpName = "host",
        };
        Option<string[]> admins = new("--admin") { Description = "An administrator's name. May be repeated.", HelpName = "name" };
        Option<int?> days = new("--days")
        {
            Description = $"For how long the certificates are valid. Default {DefaultDays}.",
            CustomParser = ArgumentParsers.AsNumber<int>(
                static count => count is >= 1 and <= CertificateMaker.AuthorityDays,
                $"--days must be from 1 to {CertificateMaker.AuthorityDays}."),
        };
        Option<bool> renew = new("--renew") { Description = "Replace certificates that exist. The authority is never replaced." };
        ToolCommand command = new(
            "certificates", "Makes a certificate authority for a cluster, and certificates for its nodes, SQL port and administrators.",
            "shardforge certificates tls n1 n2 n3 --sql db.example --admin ada", "shardforge certificates tls n1 n2 n3 --renew")
        {
            folder, nodes, sql, admins, days, renew,
        };
        return host.Run(command, async (session, _) =>
        {
            Order order = new(session.Get(folder), session.Find<string[]>(nodes!) ?? [], session.Get(sql) ?? [], session.Get(admins) ?? []);
            Check(order, session.Get(renew));
            foreach (string line in Make(order, new CertificateMaker(session.Console.Time.GetUtcNow(), session.Get(days) ?? DefaultDays)))
                await session.Output.WriteLineAsync(line);
            return ExitCode.Done;
        });
    }

    private static void Check(Order order, bool renews)
    {
        string[] names = [.. order.Nodes, .. order.Admins], written = order.SqlHosts.Length > 0 ? [.. names, SqlName] : names;
        if (written.Length == 0 || order.Folder.Length == 0)
            throw new UsageException("Give a folder, and the name of at least one node, or --sql or --admin.");
        if (Array.Find(names, static name => !SettingText.IsName(name)) is { } invalid)
            throw new UsageException($"'{invalid}' cannot name a certificate. Use letters, digits and -_. and blanks between the names.");
        HashSet<string> taken = new([AuthorityName, SqlName], StringComparer.OrdinalIgnoreCase);
        if (Array.Find(names, name => !taken.Add(name)) is { } twice)
            throw new UsageException($"The name '{twice}' is given twice, or is that of the authority or the SQL port.");
        if (Array.Find(order.SqlHosts, static host => !CertificateMaker.IsHost(host)) is { } host)
            throw new UsageException($"'{host}' is neither a host name nor an IP address. Give --sql once for each, without a port.");
        if (!renews && written.SelectMany(order.FilesOf).FirstOrDefault(File.Exists) is { } existing)
            throw new InvalidOperationException($"{existing} exists. Pass --renew to replace it. Nothing was written.");
    }

    private static List<string> Make(Order order, CertificateMaker maker)
    {
        List<string> lines = [];
        if (OperatingSystem.IsWindows())
            Directory.CreateDirectory(order.Folder);
        else
            Directory.CreateDirectory(order.Folder, Private | UnixFileMode.UserExecute);
        using X509Certificate2? authority = order.Nodes.Length + order.SqlHosts.Length == 0 ? null : OpenAuthority(order, maker, lines);
        foreach (string node in order.Nodes)
            lines.Add(Save(order, node, maker.ForNode(authority!, node), $"node {node}"));
        if (order.SqlHosts.Length > 0)
            lines.Add(Save(order, SqlName, maker.ForSql(authority!, order.SqlHosts), "the PostgreSQL port"));
        foreach (string admin in order.Admins)
        {
            CertificatePem made = maker.ForAdministrator(admin);
            using X509Certificate2 certificate = X509Certificate2.CreateFromPem(made.Certificate);
            lines.Add(Save(order, admin, made,
                $"an administrator; add {certificate.GetCertHashString(HashAlgorithmName.SHA256)} to PeerTls:AdminCertificates"));
        }

        return lines;
    }

    private static X509Certificate2 OpenAuthority(Order order, CertificateMaker maker, List<string> lines)
    {
        string[] files = order.FilesOf(AuthorityName);
        if (!files.Any(File.Exists))
            lines.Add(Save(order, AuthorityName, maker.ForAuthority(), "the authority; keep its key off the nodes"));
        if (files.FirstOrDefault(static file => !File.Exists(file)) is { } missing)
            throw new InvalidOperationException($"{missing} is missing, so this folder's authority cannot sign. Nothing was written.");
        try
        {
            return X509Certificate2.CreateFromPemFile(files[0], files[1]);
        }
        catch (Exception error) when (error is CryptographicException or ArgumentException)
        {
            throw new InvalidOperationException(
                $"{files[0]} and {files[1]} are not a certificate and its key: {error.Message} Nothing was written.", error);
        }
    }

    private static string Save(Order order, string name, CertificatePem made, string purpose)
    {
        string[] files = order.FilesOf(name);
        Replace(files[1], made.Key, Private);
        Replace(files[0], made.Certificate, Public);
        return $"{files[0]}, {files[1]}: {purpose}";
    }

    // A running node may read the file at any moment, and keeps its old certificate until both new files are there.
    private static void Replace(string path, string text, UnixFileMode mode)
    {
        string temporary = $"{path}.new";
        FileStreamOptions options = new() { Mode = FileMode.CreateNew, Access = FileAccess.Write };
        if (!OperatingSystem.IsWindows())
            options.UnixCreateMode = mode;
        File.Delete(temporary);
        using (FileStream file = new(temporary, options))
        {
            file.Write(Encoding.ASCII.GetBytes($"{text}\n"));
            file.Flush(flushToDisk: true);
        }

        File.Move(temporary, path, overwrite: true);
    }

    private sealed record Order(string Folder, string[] Nodes, string[] SqlHosts, string[] Admins)
    {
        /// <returns>The paths of a certificate and of its key.</returns>
        public string[] FilesOf(string name) => [Path.Combine(Folder, $"{name}.pem"), Path.Combine(Folder, $"{name}.key")];
    }
}
