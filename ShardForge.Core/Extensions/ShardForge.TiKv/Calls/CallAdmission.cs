using System.Globalization;
using System.Net;
using Grpc.Core;
using Microsoft.AspNetCore.Authentication;
using Microsoft.AspNetCore.Authorization;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Http.Features;
using Microsoft.Extensions.DependencyInjection;

namespace ShardForge.TiKv.Calls;

/// <summary>Decides whether a call is served, before its body is read, and accounts for the memory of one that is.</summary>
internal static class CallAdmission
{
    public const string Remedy = "Use HTTPS with client certificates, or a policy: MapShardForgeTiKv().RequireAuthorization(...). To admit "
        + "every user of this machine, set ShardForgeTiKv:TrustLocal.";

    /// <remarks>
    /// A policy has been checked before the call arrives here, because ASP.NET Core refuses to run such an endpoint without the
    /// authorization middleware.
    /// </remarks>
    public static bool HasPolicy(Endpoint? endpoint) =>
        endpoint?.Metadata.GetMetadata<IAuthorizeData>() is not null && endpoint.Metadata.GetMetadata<IAllowAnonymous>() is null;

    public static async Task InvokeAsync(
        HttpContext context, RequestDelegate next, GatewayMemory gateway, CallDeadline deadline, bool trustsLocal)
    {
        if (!(trustsLocal && IsLocal(context)) && !HasPolicy(context.GetEndpoint())
            && !await HasAcceptedCertificateAsync(context).ConfigureAwait(false))
        {
            Refuse(context, StatusCode.PermissionDenied, $"The TiKV gateway does not know this caller. {Remedy}");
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

    // Behind a proxy every caller looks local, so a forwarded call is not trusted for its address.
    private static bool IsLocal(HttpContext context) =>
        context.Connection.RemoteIpAddress is { } caller && IPAddress.IsLoopback(caller) && !IsForwarded(context.Request.Headers);

    // An application with ASP.NET Core's certificate authentication often lets the web server take any certificate. That handler is in
    // a package of its own, so it is known by its name.
    private static async ValueTask<bool> HasAcceptedCertificateAsync(HttpContext context)
    {
        if (context.Connection.ClientCertificate is null)
            return false;
        if (context.RequestServices.GetService<IAuthenticationSchemeProvider>() is not { } schemes)
            return true;
        bool isAccepted = true;
        foreach (AuthenticationScheme scheme in await schemes.GetAllSchemesAsync().ConfigureAwait(false))
        {
            if (scheme.HandlerType.Name is not "CertificateAuthenticationHandler")
                continue;
            isAccepted = (await context.AuthenticateAsync(scheme.Name).ConfigureAwait(false)).Succeeded;
            if (isAccepted)
                break;
        }

        return isAccepted;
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
