// snippet: tutorial-node
using System.Net;
using ShardForge;
using ShardForge.Sql;
// end

namespace ShardForge.Samples;

/// <summary>The node to which docs/sql-tutorial.md connects.</summary>
public static class TutorialSnippets
{
    public static async Task ServeAsync()
    {
        // snippet: tutorial-node
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig
        {
            DataDirectory = "data",
            Postgres = new PostgresListenerOptions { EndPoint = new IPEndPoint(IPAddress.Loopback, 5440), TrustLocal = true },
        });
        Console.WriteLine($"Listening on {db.PostgresEndPoint}. Press Enter to stop.");
        Console.ReadLine();
        // end
    }
}
