using System.Net;

namespace ShardForge.Tests.ObjectStores;

/// <summary>
/// Emulates the conditional requests of S3 that s3rver lacks: <c>If-None-Match: *</c> for writes, and <c>If-Match</c> for reads.
/// </summary>
internal sealed class S3Conditions() : DelegatingHandler(new SocketsHttpHandler())
{
    private static readonly SemaphoreSlim s_oneWriter = new(1);

    protected override async Task<HttpResponseMessage> SendAsync(HttpRequestMessage request, CancellationToken cancellationToken)
    {
        if (request.Headers.IfNoneMatch.Count == 0)
        {
            HttpResponseMessage answer = await base.SendAsync(request, cancellationToken);
            bool isOther = request.Headers.IfMatch.FirstOrDefault() is { } version && !version.Equals(answer.Headers.ETag);
            return isOther && answer.IsSuccessStatusCode ? Refuse() : answer;
        }

        await s_oneWriter.WaitAsync(cancellationToken);
        try
        {
            using HttpRequestMessage look = new(HttpMethod.Head, request.RequestUri!.GetLeftPart(UriPartial.Path));
            using HttpResponseMessage found = await base.SendAsync(look, cancellationToken);
            return found.StatusCode == HttpStatusCode.NotFound ? await base.SendAsync(request, cancellationToken) : Refuse();
        }
        finally
        {
            s_oneWriter.Release();
        }
    }

    private static HttpResponseMessage Refuse() => Faults.Answer(HttpStatusCode.PreconditionFailed, "PreconditionFailed");
}
