using System.Globalization;
using System.Net;
using Grpc.Core;
using Microsoft.AspNetCore.Authorization;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Http.Features;

namespace ShardForge.TiKv.Calls;

/// <summary>Decides whether a call is served, before its body is read, and accounts for the memory of one that is.</summary>
internal static class CallAdmission
{
    public static async Task InvokeAsync(HttpContext context, RequestDelegate next, GatewayMemory gateway, CallDeadline deadline)
    {
        if (!IsAdmitted(context))
        {
            Refuse(context, StatusCode.PermissionDenied, "The TiKV gateway is closed to other machines. Connect with a client certificate, "
                + "or give the gateway a policy: MapShardForgeTiKv().RequireAuthorization(...).");
            return;
        }

        // The size of a compressed message says nothing about the memory that it needs.
        if (context.Request.Headers.GrpcEncoding is { Count: > 0 } encoding && encoding != "identity")
        {
            Refuse(context, StatusCode.Unimplemented, "The TiKV gateway does not accept compressed messages. Turn compression off.");
            return;
        }

        // MessageBytesMax takes the place of the web server's limit.
        if (context.Features.Get<IHttpMaxRequestBodySizeFeature>() is { IsReadOnly: false } body)
            body.MaxRequestBodySize = null;
        deadline.NoteArrival(context);
        using CallMemory memory = new(gateway);
        context.Features.Set<IRequestBodyPipeFeature>(new CountingReader(context, context.Request.BodyReader, memory));
        context.Features.Set(memory);
        await next(context).ConfigureAwait(false);
    }

    /// <remarks>
    /// If the endpoint has a policy, it has already been checked, because ASP.NET Core refuses to run such an endpoint without the
    /// authorization middleware. Behind a proxy every caller looks local, so a forwarded call is not trusted for its address.
    /// </remarks>
    private static bool IsAdmitted(HttpContext context)
    {
        if (context.Connection.RemoteIpAddress is { } caller && IPAddress.IsLoopback(caller) && !IsForwarded(context.Request.Headers))
            return true;
        EndpointMetadataCollection? metadata = context.GetEndpoint()?.Metadata;
        return (metadata?.GetMetadata<IAuthorizeData>() is not null && metadata.GetMetadata<IAllowAnonymous>() is null)
            || context.Connection.ClientCertificate is not null;
    }

    private static bool IsForwarded(IHeaderDictionary headers) => headers.ContainsKey("Forwarded") || headers.ContainsKey("X-Forwarded-For")
        || headers.ContainsKey("X-Forwarded-Host") || headers.ContainsKey("X-Real-IP");

    private static void Refuse(HttpContext context, StatusCode code, string message)
    {
        context.Response.ContentType = "application/grpc";
        context.Response.Headers.GrpcStatus = ((int)code).ToString(CultureInfo.InvariantCulture);
        context.Response.Headers.GrpcMessage = message;
    }
}
