using System.CommandLine;
using System.Net;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.Logging;
using ShardForge.Cli.Serving;
using ShardForge.Hosting;
using ShardForge.WebConsole;

namespace ShardForge.Cli.Commands;

/// <summary>The command <c>serve</c>, which runs a node without an application until it is interrupted.</summary>
internal static class ServeCommand
{
    /// <summary>How long a node may take to stop after SIGTERM or Ctrl+C, before the process ends regardless.</summary>
    public static readonly TimeSpan StopLimit = TimeSpan.FromSeconds(60);

    public static Command Create(ToolHost host)
    {
        ServeFlags flags = new();
        Option<IPEndPoint?> http = Address("--http", "Serve the web console, /live and /ready here.");
        Option<IPEndPoint?> tikv = Address("--tikv", "Serve TiKV's RawKV clients on this loopback address. It needs --trust-local.");
        Option<bool> allowActions = new("--allow-actions") { Description = "Let the console change the cluster." };
        Option<bool> showData = new("--show-data") { Description = "Let the console show keys and offer its SQL editor." };
        ToolCommand command = new("serve", "Runs a node with the PostgreSQL listener and the web console, until Ctrl+C or SIGTERM.",
            "shardforge serve --data data --http 127.0.0.1:8080 --trust-local",
            "ShardForge__ClusterSecret=$SECRET shardforge serve --data data --storage-nodes 10.0.0.1:7400,10.0.0.2:7400,10.0.0.3:7400",
            "shardforge serve --settings /etc/orders/node.json")
        {
            http, tikv, allowActions, showData,
        };
        flags.AddTo(command);
        return host.Run(command, async (session, token) =>
        {
            if (session.Get(host.Options.Node) is not null)
                throw new UsageException("serve runs a node and connects to none. Name it with --node-id, and give it --listen.");
            if (session.Get(tikv) is { } open && !IPAddress.IsLoopback(open.Address))
                throw new UsageException("--tikv needs a loopback address, because serve cannot authenticate TiKV's clients.");
            IConfiguration settings = flags.ReadSettings(session);
            if (session.Get(tikv) is not null && !TiKvServer.TrustsLocal(settings))
            {
                throw new UsageException("--tikv lets every user of this machine read and write all keys. To allow that, pass "
                    + "--trust-local, or set ShardForgeTiKv__TrustLocal=true, which leaves SQL its passwords.");
            }

            using ILoggerFactory loggers = NodeServer.CreateLoggers(settings, LogLevel.Warning);
            using ServedStores stores = new();
            ShardForgeConfig config = flags.ReadConfig(session, settings).OpenBackupStores(stores.Open).OpenColdStore(stores.Open);
            config = config with { LoggerFactory = loggers };
            await using ShardForgeCluster node = await Task.Run(() => ShardForgeCluster.Open(config), CancellationToken.None);
            ShardForgeConsoleOptions console = new() { AllowActions = session.Get(allowActions), ShowData = session.Get(showData) };
            await using NodeServer? server = session.Get(http) is { } address ? await NodeServer.StartAsync(node, config, address, console)
                : null;
            await using TiKvServer? gateway = session.Get(tikv) is { } grpc ? await TiKvServer.StartAsync(node, settings, loggers, grpc)
                : null;
            await session.Output.WriteLineAsync(node.IsClientNode ? $"Node {node.NodeId} is a client node, and holds no data."
                : $"Node {node.NodeId} keeps its data in {Path.GetFullPath(config.DataDirectory!)}.");
            await TellAddressesAsync(session, node, server);
            if (gateway is not null)
                await session.Output.WriteLineAsync($"TiKV:     {gateway.Address}");
            if (config.Postgres is { TrustLocal: false, AdministratorPassword: null })
            {
                await session.TellAsync(
                    $"There is no administrator's password. Set ShardForge__Postgres__AdministratorPassword, or pass --trust-local.");
            }

            await session.Console.Output.FlushAsync(CancellationToken.None);
            try
            {
                await node.WaitUntilReadyAsync(token);
                await session.Output.WriteLineAsync("Ready. Ctrl+C stops the node.");
                await session.Console.Output.FlushAsync(CancellationToken.None);
                await Task.Delay(Timeout.Infinite, token);
            }
            catch (OperationCanceledException) when (token.IsCancellationRequested)
            {
                // A signal is the regular way to end this command.
            }

            return ExitCode.Done;
        });
    }

    public static async Task TellAddressesAsync(Session session, ShardForgeCluster node, NodeServer? server)
    {
        if (node.PostgresEndPoint is IPEndPoint sql)
            await session.Output.WriteLineAsync($"SQL:      psql postgresql://{NodeServer.Administrator}@{NodeServer.Show(sql)}/postgres");
        if (server is not null)
            await session.Output.WriteLineAsync($"Console:  {server.ConsoleAddress}");
    }

    /// <summary>Creates an option for a local address to listen on.</summary>
    public static Option<IPEndPoint?> Address(string name, string description) => new(name)
    {
        Description = description,
        HelpName = "host:port",
        CustomParser = ArgumentParsers.As(text =>
        {
            string numeric = text.StartsWith("localhost:", StringComparison.Ordinal) ? $"127.0.0.1{text["localhost".Length..]}" : text;

            // The parser alone would take 8080 for the address 0.0.31.144, and a missing port for port 0.
            return IPEndPoint.TryParse(numeric, out IPEndPoint? address) && address.ToString() == numeric ? address
                : throw new UsageException($"{name} needs an IP address and a port, such as 127.0.0.1:8080 or [::1]:8080, not '{text}'.");
        }),
    };
}
