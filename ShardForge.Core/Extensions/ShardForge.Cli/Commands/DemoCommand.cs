using System.CommandLine;
using System.Net;
using System.Net.Sockets;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.Logging;
using ShardForge.Cli.Serving;
using ShardForge.Sql;
using ShardForge.WebConsole;

namespace ShardForge.Cli.Commands;

/// <summary>The command <c>demo</c>, which runs three throwaway nodes in this process.</summary>
internal static class DemoCommand
{
    private const int AttemptsMax = 5;

    public static Command Create(ToolHost host)
    {
        Option<IPEndPoint?> postgres = ServeCommand.Address("--postgres", "Listen for PostgreSQL clients here, instead of on a free port.");
        Option<IPEndPoint?> http = ServeCommand.Address("--http", "Serve the web console here, instead of on a free port.");
        Option<bool> noLoad = new("--no-load") { Description = "Run no statements after the tables are filled." };
        ToolCommand command = new("demo", "Runs three throwaway nodes with sample tables and a little load, until Ctrl+C.",
            "shardforge demo", "shardforge demo --postgres 127.0.0.1:5432 --http 127.0.0.1:8080")
        {
            postgres, http, noLoad,
        };
        return host.Run(command, async (session, token) =>
        {
            if (session.DataDirectory is not null)
                throw new UsageException("demo deletes its data when it ends, so it takes no --data. Use serve to keep data.");
            IPEndPoint anyPort = new(IPAddress.Loopback, 0);
            using ILoggerFactory loggers = NodeServer.CreateLoggers(new ConfigurationBuilder().Build(), LogLevel.Error);
            DirectoryInfo folder = Directory.CreateTempSubdirectory("shardforge-demo-");
            List<ShardForgeCluster> nodes = [];
            try
            {
                ShardForgeConfig[] configs = await OpenAsync(nodes, folder.FullName, session.Get(postgres) ?? anyPort, loggers);
                await using NodeServer server = await NodeServer.StartAsync(nodes[0], configs[0], session.Get(http) ?? anyPort,
                    new ShardForgeConsoleOptions { AllowActions = true, ShowData = true });
                await Task.WhenAll(nodes.Select(node => node.WaitUntilReadyAsync(token)));
                await DemoShop.CreateAsync(nodes[0], session.Console.Time, token);
                await session.Output.WriteLineAsync("Three nodes are running, with the tables customers, products and orders.");
                await ServeCommand.TellAddressesAsync(session, nodes[0], server);
                await session.Output.WriteLineAsync($"Command:  shardforge status --data {configs[0].DataDirectory}");
                await session.Output.WriteLineAsync("Ready. Ctrl+C stops the nodes and deletes their data.");
                await session.Console.Output.FlushAsync(CancellationToken.None);
                await (session.Get(noLoad) ? Task.Delay(Timeout.Infinite, token)
                    : Task.WhenAll(nodes.Select((node, seed) => DemoShop.RunAsync(node, new Random(seed), session.Console.Time, token))));
            }
            catch (Exception error) when (token.IsCancellationRequested && error is OperationCanceledException or ShardForgeSqlException)
            {
                // A signal is the regular way to end this command.
            }
            finally
            {
                await Task.WhenAll(nodes.Select(static node => node.DisposeAsync().AsTask()));
                folder.Delete(recursive: true);
            }

            return ExitCode.Done;
        });
    }

    private static async Task<ShardForgeConfig[]> OpenAsync(
        List<ShardForgeCluster> nodes, string folder, IPEndPoint postgres, ILoggerFactory loggers)
    {
        for (int attempt = 1; ; attempt++)
        {
            ShardForgeConfig[] configs = [.. Configure(folder, postgres, loggers)];
            try
            {
                foreach (ShardForgeConfig config in configs)
                    nodes.Add(await Task.Run(() => ShardForgeCluster.Open(config)));
                return configs;
            }
            catch (ConfigurationException error) when (error.Setting == nameof(ShardForgeConfig.ListenEndPoint) && attempt < AttemptsMax)
            {
                // Another process took a free port before the node bound it.
                await Task.WhenAll(nodes.Select(static node => node.DisposeAsync().AsTask()));
                nodes.Clear();
                foreach (string directory in Directory.GetDirectories(folder))
                    Directory.Delete(directory, recursive: true);
            }
        }
    }

    private static IEnumerable<ShardForgeConfig> Configure(string folder, IPEndPoint postgres, ILoggerFactory loggers)
    {
        // All three ports stay bound until each is known, so that they differ.
        using TcpListener first = new(IPAddress.Loopback, 0), second = new(IPAddress.Loopback, 0), third = new(IPAddress.Loopback, 0);
        Dictionary<string, EndPoint> members = new(StringComparer.Ordinal);
        foreach (TcpListener port in new[] { first, second, third })
        {
            port.Start();
            members.Add($"n{members.Count + 1}", port.LocalEndpoint);
        }

        string secret = Guid.NewGuid().ToString();
        return members.Select((member, index) => new ShardForgeConfig
        {
            ClusterName = "demo",
            NodeId = member.Key,
            DataDirectory = Path.Combine(folder, member.Key),
            ListenEndPoint = (IPEndPoint)member.Value,
            Members = members,
            ClusterSecret = secret,
            Labels = new Dictionary<string, string>(StringComparer.Ordinal) { ["zone"] = "abc".Substring(index, 1) },
            LoggerFactory = loggers,
            OperationTimeout = TimeSpan.FromSeconds(30),
            Postgres = index == 0 ? new PostgresListenerOptions { EndPoint = postgres, TrustLocal = true } : null,
        });
    }
}
