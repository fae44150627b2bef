using System.Text.Json;
using System.Text.Json.Nodes;
using YamlDotNet.Core;
using YamlDotNet.Core.Events;
using YamlDotNet.Serialization;

namespace ShardForge.Tests.Shop;

/// <summary>What a manifest says about one container. <paramref name="DnsName"/> is null if no other container can address it.</summary>
internal sealed record Container(string HostName, string? DnsName, string? Volume, Dictionary<string, string> Environment, string[] Probes)
{
    /// <summary>The mounted files of <see cref="ShopCertificates"/>, with their paths in the container.</summary>
    public string[] Secrets { get; init; } = [];
}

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
               select new Container(name, spec == set ? $"{name}.{set["serviceName"]}.default.svc.cluster.local." : null,
                   MountOf(container, "data"),
                   EnvironmentOf(container, "default",
                       (kind, source) => Texts(Find(kind, source)[kind == "Secret" ? "stringData" : "data"])),
                   [.. new[] { "startup", "liveness", "readiness" }.Select(kind => $"{container[$"{kind}Probe"]!["httpGet"]!["path"]}")])
               {
                   Secrets = [.. ShopCertificates.Files.Keys.Select(file => $"{MountOf(container, "tls")}/{file}")],
               };

        static string? MountOf(JsonNode container, string volume) =>
            (string?)container["volumeMounts"]!.AsArray().FirstOrDefault(mount => $"{mount!["name"]}" == volume)?["mountPath"];

        JsonNode Find(string kind, string name) => all.Single(each => $"{each["kind"]} {each["metadata"]!["name"]}" == $"{kind} {name}");
    }

    public static IEnumerable<Container> OfCompose() =>
        from service in Read("compose.yaml")[0]["services"]!.AsObject()
        from number in Enumerable.Range(0, int.Parse((string?)service.Value["deploy"]?["replicas"] ?? "1"))
        select new Container((string?)service.Value["hostname"] ?? $"container{number}", service.Key,
            ((string?)service.Value["volumes"]?[0])?.Split(':')[1], Texts(service.Value["environment"]), ["/ready"])
        {
            Secrets = [.. service.Value["secrets"]!.AsArray().Select(static name => $"/run/secrets/{name}")],
        };

    /// <summary>Returns the variables of a container, as the kubelet makes them.</summary>
    /// <param name="container">The container in a pod's specification.</param>
    /// <param name="namespaceName">The pod's namespace.</param>
    /// <param name="read">Returns the entries of a ConfigMap or Secret, given its kind and name.</param>
    public static Dictionary<string, string> EnvironmentOf(
        JsonNode container, string namespaceName, Func<string, string, Dictionary<string, string>> read)
    {
        Dictionary<string, string> variables = container["envFrom"]!.AsArray().SelectMany(source => source!["secretRef"] is { } secret
            ? read("Secret", $"{secret["name"]}") : read("ConfigMap", $"{source["configMapRef"]!["name"]}")).ToDictionary();
        foreach (JsonNode? variable in container["env"]?.AsArray() ?? [])
        {
            variables[$"{variable!["name"]}"] = (string?)variable["valueFrom"]?["fieldRef"]?["fieldPath"] switch
            {
                "metadata.namespace" => namespaceName,
                null => variables.Aggregate(
                    $"{variable["value"]}", static (text, known) => text.Replace($"$({known.Key})", known.Value, StringComparison.Ordinal)),
                var field => throw new NotSupportedException(field),
            };
        }

        return variables;
    }

    public static Dictionary<string, string> Texts(JsonNode? map) => map.Deserialize<Dictionary<string, string>>()!;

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
