using System.Text.Json;
using System.Text.Json.Nodes;
using YamlDotNet.Core;
using YamlDotNet.Core.Events;
using YamlDotNet.Serialization;

namespace ShardForge.Tests.Shop;

/// <summary>What a manifest says about one container. <paramref name="DnsName"/> is null if no other container can address it.</summary>
internal sealed record Container(string HostName, string? DnsName, string? Volume, Dictionary<string, string> Environment, string[] Probes);

/// <summary>Reads the containers from the sample's deployment files.</summary>
internal static class Manifest
{
    public static IEnumerable<Container> OfKubernetes()
    {
        List<JsonNode> all = Read("kubernetes.yaml");
        JsonNode set = Find("StatefulSet", "shop")["spec"]!, service = Find("Service", $"{set["serviceName"]}")["spec"]!;
        Assert.That($"{set["podManagementPolicy"]} {service["clusterIP"]} {service["publishNotReadyAddresses"]}",
            Is.EqualTo("Parallel None true"));
        foreach (JsonNode? selector in new[] { service["selector"], Find("PodDisruptionBudget", "shop")["spec"]!["selector"]![0] })
            Assert.That(JsonNode.DeepEquals(selector, set["template"]!["metadata"]!["labels"]));

        return from workload in all
               let spec = workload["spec"]
               where spec?["template"] is not null
               let container = spec["template"]!["spec"]!["containers"]![0]!
               from number in Enumerable.Range(0, int.Parse($"{spec["replicas"]}"))
               let name = $"{workload["metadata"]!["name"]}-{number}"
               select new Container(name, spec == set ? $"{name}.{set["serviceName"]}" : null,
                   (string?)container["volumeMounts"]?[0]!["mountPath"],
                   container["envFrom"]!.AsArray().SelectMany(source => Texts(source!["secretRef"] is { } secret
                       ? Find("Secret", $"{secret["name"]}")["stringData"]
                       : Find("ConfigMap", $"{source["configMapRef"]!["name"]}")["data"])).ToDictionary(),
                   [.. new[] { "startup", "liveness", "readiness" }.Select(kind => $"{container[$"{kind}Probe"]!["httpGet"]!["path"]}")]);

        JsonNode Find(string kind, string name) => all.Single(each => $"{each["kind"]} {each["metadata"]!["name"]}" == $"{kind} {name}");
    }

    public static IEnumerable<Container> OfCompose() =>
        from service in Read("compose.yaml")[0]["services"]!.AsObject()
        from number in Enumerable.Range(0, int.Parse((string?)service.Value["deploy"]?["replicas"] ?? "1"))
        select new Container((string?)service.Value["hostname"] ?? $"container{number}", service.Key,
            ((string?)service.Value["volumes"]?[0])?.Split(':')[1], Texts(service.Value["environment"]), ["/ready"]);

    private static Dictionary<string, string> Texts(JsonNode? map) => map.Deserialize<Dictionary<string, string>>()!;

    private static List<JsonNode> Read(string file)
    {
        using StreamReader text = new(Path.Combine(AppContext.BaseDirectory, file));
        MergingParser parser = new(new Parser(text));
        parser.Consume<StreamStart>();
        List<JsonNode> documents = [];
        while (parser.Accept<DocumentStart>(out _))
            documents.Add(JsonSerializer.SerializeToNode(new Deserializer().Deserialize(parser))!);
        return documents;
    }
}
