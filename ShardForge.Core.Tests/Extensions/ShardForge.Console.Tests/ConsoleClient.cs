using System.Diagnostics;
using System.Net;
using System.Text;
using System.Text.Json.Nodes;

namespace ShardForge.Tests.WebConsole;

/// <summary>Sends the requests that the console's page sends, and keeps its cookie.</summary>
internal sealed class ConsoleClient(Uri root, HttpMessageHandler? handler = null) : IDisposable
{
    private static readonly TimeSpan s_limit = TimeSpan.FromMinutes(3);

    public HttpClient Http { get; } = new(handler ?? new HttpClientHandler()) { BaseAddress = new Uri($"{root}/"), Timeout = s_limit };

    /// <summary>Asks again while the answer is an error or is not as wanted, as the page does.</summary>
    public async Task<JsonNode> ReadAsync(string question, Func<JsonNode, bool>? isWanted = null)
    {
        for (long begun = Stopwatch.GetTimestamp(); ; await Task.Delay(100))
        {
            string answer = await Http.GetStringAsync($"api/{question}");
            if (JsonNode.Parse(answer)!["value"] is { } value && isWanted?.Invoke(value) != false)
                return value;
            Assert.That(Stopwatch.GetElapsedTime(begun), Is.LessThan(s_limit), $"{question}: {answer}");
        }
    }

    public async Task<HttpStatusCode> GetStatusAsync(string path)
    {
        using HttpResponseMessage answer = await Http.GetAsync(path);
        return answer.StatusCode;
    }

    /// <summary>Posts with the page's token and origin, unless others are given.</summary>
    public async Task<(HttpStatusCode Status, string Text)> PostAsync(string path, string body, string? token = null, string? origin = null)
    {
        string issued = (string)(await ReadAsync("user"))["token"]!;
        using HttpRequestMessage request = new(HttpMethod.Post, path)
        {
            Content = new StringContent(body, Encoding.UTF8, "application/json"),
            Headers = { { "X-ShardForge-Token", token ?? issued }, { "Origin", origin ?? root.GetLeftPart(UriPartial.Authority) } },
        };
        using HttpResponseMessage answer = await Http.SendAsync(request);
        return (answer.StatusCode, await answer.Content.ReadAsStringAsync());
    }

    public async Task<JsonNode> RunSqlAsync(string mode, string text)
    {
        (HttpStatusCode status, string answer) = await PostAsync($"sql/{mode}", new JsonObject { ["text"] = text }.ToJsonString());
        Assert.That(status, Is.EqualTo(HttpStatusCode.OK), answer);
        return JsonNode.Parse(answer)!["value"] ?? throw new InvalidOperationException(answer);
    }

    public void Dispose() => Http.Dispose();
}
