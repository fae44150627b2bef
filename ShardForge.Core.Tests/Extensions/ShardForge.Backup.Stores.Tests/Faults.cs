using System.Net;

namespace ShardForge.Tests.ObjectStores;

/// <summary>A fault that is injected into an HTTP request.</summary>
public enum Fault
{
    None,

    /// <summary>The connection is refused.</summary>
    Refused,

    /// <summary>The response is 503, which S3 sends to a client that is too fast.</summary>
    SlowDown,

    /// <summary>The response is 429, which some stores send instead of 503.</summary>
    TooMany,

    /// <summary>No response ever arrives.</summary>
    Silence,

    /// <summary>The store executes the request, but the response is lost.</summary>
    AnswerLost,

    /// <summary>The request arrives twice, and the client gets the second response.</summary>
    Twice,

    /// <summary>The connection breaks in the middle of the response.</summary>
    AnswerBreaks,

    /// <summary>The response ends early without an error.</summary>
    AnswerEnds,
}

/// <summary>An HTTP handler between client and store that injects the faults that a test plans.</summary>
internal sealed class Faults(HttpMessageHandler inner) : DelegatingHandler(inner)
{
    public const int AnswerBytes = 100_000;

    private int _requests;

    /// <summary>Returns the fault for the request with the given number, counted from 1.</summary>
    public Func<int, Fault> Plan { get; set; } = static _ => Fault.None;

    public int Requests => _requests;

    /// <summary>The number of multipart uploads that the client has aborted.</summary>
    public int Abandoned { get; private set; }

    protected override async Task<HttpResponseMessage> SendAsync(HttpRequestMessage request, CancellationToken cancellationToken)
    {
        Fault fault = Plan(Interlocked.Increment(ref _requests));
        if (request.Method == HttpMethod.Delete && request.RequestUri!.Query.Contains("uploadId", StringComparison.Ordinal))
            Abandoned++;
        switch (fault)
        {
            case Fault.Refused:
                throw new HttpRequestException("Connection refused");
            case Fault.SlowDown:
                return Answer(HttpStatusCode.ServiceUnavailable, "SlowDown");
            case Fault.TooMany:
                return Answer(HttpStatusCode.TooManyRequests, "TooManyRequests");
            case Fault.Silence:
                await Task.Delay(Timeout.Infinite, cancellationToken);
                break;
            case Fault.AnswerLost:
                (await base.SendAsync(request, cancellationToken)).Dispose();
                throw new HttpRequestException("Connection reset by peer");
            case Fault.Twice:
                using (HttpRequestMessage copy = await CopyAsync(request, cancellationToken))
                    (await base.SendAsync(copy, cancellationToken)).Dispose();
                break;
        }

        HttpResponseMessage answer = await base.SendAsync(request, cancellationToken);
        if (fault is Fault.AnswerBreaks or Fault.AnswerEnds)
            answer.Content = Cut(answer.Content, await answer.Content.ReadAsStreamAsync(cancellationToken), fault == Fault.AnswerBreaks);
        return answer;
    }

    internal static HttpResponseMessage Answer(HttpStatusCode status, string code)
    {
        StringContent content = new($"<?xml version=\"1.0\"?><Error><Code>{code}</Code><Message>m</Message></Error>");
        HttpResponseMessage answer = new(status) { Content = content };
        answer.Content.Headers.ContentType = new("application/xml");
        answer.Headers.Add("x-ms-error-code", code);
        return answer;
    }

    private static async Task<HttpRequestMessage> CopyAsync(HttpRequestMessage request, CancellationToken cancellationToken)
    {
        HttpRequestMessage copy = new(request.Method, request.RequestUri) { Version = request.Version };
        foreach ((string name, IEnumerable<string> values) in request.Headers)
            copy.Headers.TryAddWithoutValidation(name, values);
        if (request.Content is { } content)
        {
            byte[] bytes = await content.ReadAsByteArrayAsync(cancellationToken);
            ByteArrayContent first = new(bytes), second = new(bytes);
            foreach ((string name, IEnumerable<string> values) in content.Headers)
            {
                first.Headers.TryAddWithoutValidation(name, values);
                second.Headers.TryAddWithoutValidation(name, values);
            }

            (copy.Content, request.Content) = (first, second);
        }

        return copy;
    }

    private static StreamContent Cut(HttpContent whole, Stream stream, bool breaks)
    {
        StreamContent cut = new(new CutStream(stream, AnswerBytes, breaks));
        foreach ((string name, IEnumerable<string> values) in whole.Headers)
            cut.Headers.TryAddWithoutValidation(name, values);
        return cut;
    }
}
