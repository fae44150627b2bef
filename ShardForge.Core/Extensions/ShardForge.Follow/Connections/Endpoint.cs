using System.Text.RegularExpressions;
using Npgsql;
using Npgsql.Replication;

namespace ShardForge.Follow.Connections;

/// <summary>Which of a database's own settings a session keeps.</summary>
internal enum SessionKind
{
    /// <summary>It prints values as every other session of the follower does.</summary>
    Reader,

    /// <summary>It reads what a reader has printed, and evaluates checks and indexes with the database's time zone and styles.</summary>
    Writer,

    /// <summary>It keeps all settings except the limits.</summary>
    Application,
}

/// <summary>The address of the source or the target. No message repeats its text, which may have a password.</summary>
internal sealed partial class Endpoint
{
    private const int MatchMillisecondsMax = 10_000;

    // This undoes the limits that are meant for applications.
    private const string NoLimits = "-c synchronous_commit=on -c statement_timeout=0 -c lock_timeout=0 -c idle_session_timeout=0 "
        + "-c idle_in_transaction_session_timeout=0 -c default_transaction_read_only=off -c standard_conforming_strings=on";

    // Values travel as text, so all sessions must write and read them alike. With row_security off, a policy is an error instead of
    // hiding rows. What a reader prints with the last settings means the same under any value of them.
    private const string ForValues = "-c extra_float_digits=3 -c lc_monetary=C -c xmloption=content -c row_security=off";
    private const string ForOutput = "-c datestyle=ISO,MDY -c intervalstyle=postgres -c timezone=UTC -c bytea_output=hex";

    private static readonly Dictionary<string, string?> s_libpqKeys = new(StringComparer.Ordinal)
    {
        ["host"] = "Host",
        ["hostaddr"] = "Host",
        ["port"] = "Port",
        ["dbname"] = "Database",
        ["user"] = "Username",
        ["password"] = "Password",
        ["passfile"] = "Passfile",
        ["options"] = "Options",
        ["connect_timeout"] = "Timeout",
        ["channel_binding"] = "Channel Binding",
        ["gssencmode"] = "GSS Encryption Mode",
        ["sslmode"] = "SSL Mode",
        ["sslcert"] = "SSL Certificate",
        ["sslkey"] = "SSL Key",
        ["sslpassword"] = "SSL Password",
        ["sslrootcert"] = "Root Certificate",
        ["sslnegotiation"] = "SSL Negotiation",
        ["krbsrvname"] = "Kerberos Service Name",
        ["target_session_attrs"] = "Target Session Attributes",
        ["load_balance_hosts"] = null,
        ["keepalives"] = null,
        ["keepalives_idle"] = null,
        ["keepalives_interval"] = null,
        ["keepalives_count"] = null,
        ["tcp_user_timeout"] = null,
        ["sslcompression"] = null,
        ["sslsni"] = null,
        ["fallback_application_name"] = null,
        ["application_name"] = null,
        ["client_encoding"] = null,
    };

    private readonly NpgsqlConnectionStringBuilder _settings;
    private readonly (string Host, int Port)[] _hosts;
    private volatile int _preferred;
    private volatile bool _hasTransactionTimeout;

    /// <param name="side">"source" or "target".</param>
    /// <param name="text">The address in any of the three forms.</param>
    /// <exception cref="ArgumentException">The text is not an address.</exception>
    public Endpoint(string side, string text)
    {
        Side = side;
        try
        {
            _settings = Parse(text.Trim());
            _hosts = [.. (_settings.Host is { Length: > 0 } hosts ? hosts : "localhost").Split(',').Select(SplitHost)];
        }
        catch (Exception error) when (error is ArgumentException or FormatException or OverflowException or KeyNotFoundException)
        {
#pragma warning disable MA0054 // The cause quotes a part of the text.
            throw new ArgumentException($"The address of the {side} is invalid, or has an unknown setting. Write it as "
                + "'postgresql://user@host:5432/shop', 'host=… user=… dbname=…' or 'Host=…;Username=…;Database=…'. "
                + "In the first form, percent-encode the signs @ / ? and % of a password.");
#pragma warning restore MA0054
        }
    }

    public string Side { get; }

    /// <param name="label">The session's <c>application_name</c>.</param>
    /// <param name="kind">What the session is for.</param>
    /// <param name="cancellationToken">Cancels the connecting, and all that the link does later.</param>
    public Task<Link> OpenAsync(string label, SessionKind kind, CancellationToken cancellationToken) => ConnectAsync(label,
        kind switch { SessionKind.Reader => $"{ForValues} {ForOutput}", SessionKind.Writer => ForValues, _ => "" }, async text =>
    {
        NpgsqlConnection connection = new(text);
        await connection.OpenAsync(cancellationToken);
        Link link = new(this, connection, cancellationToken);
        try
        {
            if (_settings.TargetSessionAttributes is "primary" or "read-write"
                && connection.PostgresParameters.GetValueOrDefault("in_hot_standby") == "on")
            {
                throw new IOException("The server is a standby");
            }

            // A server that lacks this setting refuses a connection whose options name it.
            _hasTransactionTimeout = await link.ScalarAsync("select pg_catalog.current_setting('transaction_timeout', true)") is not null;
            if (_hasTransactionTimeout)
                await link.ExecuteAsync("set transaction_timeout = 0");
            return link;
        }
        catch
        {
            await link.DisposeAsync();
            throw;
        }
    });

    public Task<LogicalReplicationConnection> OpenReplicationAsync(string label, CancellationToken cancellationToken) => ConnectAsync(label,
        $"{ForValues} {ForOutput} -c wal_sender_timeout=1min {(_hasTransactionTimeout ? "-c transaction_timeout=0" : "")}", async text =>
        {
            LogicalReplicationConnection connection = new(text) { WalReceiverStatusInterval = TimeSpan.FromSeconds(1) };
            await connection.Open(cancellationToken);
            return connection;
        });

    /// <summary>Begins with the next host from now on, because a node that fails statements may still accept connections.</summary>
    public void PreferNextHost() => _preferred = (_preferred + 1) % _hosts.Length;

    /// <summary>Gives the address to a program of libpq in its variables, which other users cannot read, unlike its arguments.</summary>
    public void Describe(IDictionary<string, string?> environment)
    {
        (string host, int port) = _hosts[_preferred];
        string mode = _settings.SslMode.ToString().Replace("Verify", "Verify-", StringComparison.Ordinal).ToLowerInvariant();
        (string, string?)[] variables =
        [
            ("PGHOST", host), ("PGPORT", $"{port}"), ("PGUSER", _settings.Username), ("PGDATABASE", _settings.Database),
            ("PGPASSWORD", _settings.Password), ("PGPASSFILE", _settings.Passfile), ("PGOPTIONS", _settings.Options), ("PGSSLMODE", mode),
            ("PGSSLROOTCERT", _settings.RootCertificate), ("PGSSLCERT", _settings.SslCertificate), ("PGSSLKEY", _settings.SslKey),
        ];
        foreach ((string name, string? value) in variables.Where(static variable => variable.Item2 is not null))
            environment[name] = value;

        // Npgsql ignores these, so they would lead the program to another server.
        environment.Remove("PGSERVICE");
        environment.Remove("PGHOSTADDR");
    }

    private static NpgsqlConnectionStringBuilder Parse(string text)
    {
        List<(string Key, string Value)> pairs;
        if (Address().Match(text) is { Success: true } address)
        {
            pairs = [.. address.Groups.Values.Where(static part => part.Length > 0 && s_libpqKeys.ContainsKey(part.Name))
                .Select(static part => (part.Name, part.Value)).Concat(PairsOf(address))
                .Select(static pair => (pair.Item1, Uri.UnescapeDataString(pair.Item2)))];
        }
        else if (Keywords().Match(text) is { Success: true } keywords
            && PairsOf(keywords).All(static pair => s_libpqKeys.ContainsKey(pair.Key)))
        {
            pairs = [.. PairsOf(keywords).Select(static pair => (pair.Key, Escape().Replace(pair.Value, "${sign}")))];
        }
        else
        {
            return new NpgsqlConnectionStringBuilder(text.Length > 0 ? text : throw new FormatException());
        }

        NpgsqlConnectionStringBuilder settings = [];
        string[] ports = pairs.FindLast(static pair => pair.Key == "port").Value?.Split(',') ?? [];
        foreach ((string key, string value) in pairs.Where(pair => pair.Key != "port" || ports.Length == 1))
        {
            if (s_libpqKeys[key] is { } name)
                settings[name] = key == "sslmode" ? value.Replace("-", "", StringComparison.Ordinal) : value;
        }

        if (ports.Length > 1)
        {
            settings.Host = settings.Host?.Split(',') is { } hosts && hosts.Length == ports.Length
                ? string.Join(',', hosts.Zip(ports, static (host, port) => port.Length > 0 ? $"[{host}]:{port}" : host))
                : throw new FormatException();
        }

        return settings;
    }

    private static IEnumerable<(string Key, string Value)> PairsOf(Match match) =>
        match.Groups["key"].Captures.Zip(match.Groups["value"].Captures, static (key, value) => (key.Value, value.Value));

    private (string Host, int Port) SplitHost(string text) => HostAndPort().Match(text.Trim()) is { Success: true } host
        ? (host.Groups["host"].Value, host.Groups["port"].Success ? ushort.Parse(host.Groups["port"].ValueSpan) : _settings.Port)
        : throw new FormatException();

    private async Task<T> ConnectAsync<T>(string label, string options, Func<string, Task<T>> open)
    {
        NpgsqlConnectionStringBuilder settings = new(_settings.ConnectionString)
        {
            ApplicationName = label,
            Options = $"{_settings.Options} {NoLimits} {options}",
            TargetSessionAttributes = null,
            Pooling = false,
            Enlist = false,
            MaxAutoPrepare = 0,
            CommandTimeout = 0,
            CancellationTimeout = -1,
            ReadBufferSize = 1 << 16,
            WriteBufferSize = 1 << 16,
            ["Server Compatibility Mode"] = "NoTypeLoading",
        };

        // The application may bring Npgsql 11, which lacks this setting.
        if (settings.ContainsKey("Multiplexing"))
            settings["Multiplexing"] = false;
        if (_settings.GssEncryptionMode == GssEncryptionMode.Prefer)
            settings.GssEncryptionMode = GssEncryptionMode.Disable;
        for (int tried = 1, at = _preferred; ; tried++, at = (at + 1) % _hosts.Length)
        {
            try
            {
                (settings.Host, settings.Port) = _hosts[at];

                // A Unix socket refuses the options of TCP.
                (settings.TcpKeepAlive, settings.TcpKeepAliveTime, settings.TcpKeepAliveInterval) =
                    Path.IsPathRooted(settings.Host) || settings.Host.StartsWith('@') ? (false, 0, 0) : (true, 15, 5);
                T opened = await open(settings.ConnectionString);
                _preferred = at;
                return opened;
            }
            catch (Exception error) when (error is not OperationCanceledException)
            {
                ServerException failure = ServerException.Of(this, error);
                if (tried == _hosts.Length || !failure.IsTransient)
                    throw failure;
            }
        }
    }

    [GeneratedRegex(@"^postgres(ql)?://((?<user>[^:@/]*)(:(?<password>[^/]*))?@)?(?<host>[^/?@]*)(/(?<dbname>[^?@]*))?"
        + @"(\?((?<key>\w+)=(?<value>[^&]*)&?)*)?$", RegexOptions.ExplicitCapture, MatchMillisecondsMax)]
    private static partial Regex Address();

    // A semicolon in the first value marks Npgsql's form, which may be written in lower case too.
    [GeneratedRegex(@"^(?!\w+\s*=\s*[^\s']*;)((?<key>\w+)\s*=\s*('(?<value>(\\.|[^'\\])*)'|(?<value>(\\.|[^\s'\\])+))(\s+|$))+$",
        RegexOptions.ExplicitCapture, MatchMillisecondsMax)]
    private static partial Regex Keywords();

    [GeneratedRegex(@"\\(?<sign>.)", RegexOptions.ExplicitCapture, MatchMillisecondsMax)]
    private static partial Regex Escape();

    [GeneratedRegex(@"^((\[(?<host>[^\]]+)\]|(?<host>[^:]+|[A-Za-z]:[\\/][^:]*))(:(?<port>\d+))?"
        + @"|(?<host>[\da-fA-F.]*(:[\da-fA-F.]*){2,}))$",
        RegexOptions.ExplicitCapture, MatchMillisecondsMax)]
    private static partial Regex HostAndPort();
}
