// Starts three copies of the shop as one cluster, on http://localhost:8080 to 8082.
using System.Security.Cryptography;
using Microsoft.Extensions.Configuration;

IDistributedApplicationBuilder builder = DistributedApplication.CreateBuilder(args);
int httpPort = builder.Configuration.GetValue("HttpPort", 8080), peerPort = builder.Configuration.GetValue("PeerPort", 7400);
string data = builder.Configuration["Data"] ?? Path.Combine(builder.AppHostDirectory, "data");
string secret = RandomNumberGenerator.GetHexString(64);
int[] copies = [0, 1, 2];

// The copies share a host name and a disk here, so each needs its own name and directory.
foreach (int copy in copies)
{
    builder.AddDotnetProject($"shop-{copy}", "../Shop/Shop.csproj")
        .WithEnvironment("ShardForge__StorageNodes", string.Join(", ", copies.Select(each => $"shop-{each}=127.0.0.1:{peerPort + each}")))
        .WithEnvironment("ShardForge__ClusterSecret", secret)
        .WithEnvironment("ShardForge__NodeId", "shop-" + copy)
        .WithEnvironment("ShardForge__DataDirectory", Path.Combine(data, $"shop-{copy}"))
        .WithHttpEndpoint(httpPort + copy, isProxied: false)
        .WithHttpHealthCheck("/ready");
}

await builder.Build().RunAsync();
