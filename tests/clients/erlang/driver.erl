%% Runs the commands of ../README.md with eetcd.
-module(driver).

-export([main/0]).

-define(CLIENT, client).
%% The defaults are too short for a busy machine.
-define(TIMEOUTS, [{connect_timeout, 60000}, {tls_handshake_timeout, 60000}]).
-define(RETRY_MILLISECONDS, 200).
%% How long eetcd waits for a first leader, before it reports that there is none.
-define(OBSERVE_MILLISECONDS, 1000).

-type state() :: #{lease => integer(), lock => binary(), leader => map()}.
-type result() :: {ok, iodata(), state()} | {error, term()}.

-spec main() -> no_return().
main() ->
    {ok, _} = application:ensure_all_started(eetcd),
    serve(#{}).

-spec serve(state()) -> no_return().
serve(State) ->
    case io:get_line("") of
        Line when is_list(Line) ->
            case run(string:lexemes(list_to_binary(Line), " \n"), State) of
                {ok, Text, Next} ->
                    io:format("ok ~s~n", [Text]),
                    serve(Next);
                {error, Reason} ->
                    io:format("error ~0p~n", [Reason]),
                    serve(State)
            end;
        _ ->
            halt()
    end.

-spec run([binary()], state()) -> result().
run([<<"connect">> | Endpoints], State) ->
    Hosts = [binary_to_list(lists:last(string:split(Url, "//"))) || Url <- Endpoints],
    done(eetcd:open(?CLIENT, Hosts, ?TIMEOUTS ++ login() ++ tls()), State);
run([<<"put">>, Key, Value], State) ->
    done(eetcd_kv:put(?CLIENT, Key, Value), State);
run([<<"get">>, Key], State) ->
    maybe
        {ok, #{kvs := Found}} ?= eetcd_kv:get(?CLIENT, Key),
        {ok, [Value || #{value := Value} <- Found], State}
    end;
run([<<"watch">>, Prefix, Revision], State) ->
    done({ok, spawn_link(fun() -> watch(Prefix, binary_to_integer(Revision)) end)}, State);
run([<<"session">>, Ttl], State) ->
    maybe
        {ok, #{'ID' := Lease}} ?= eetcd_lease:grant(?CLIENT, binary_to_integer(Ttl)),
        done(eetcd_lease:keep_alive(?CLIENT, Lease), State#{lease => Lease})
    end;
run([<<"attach">>, Key], #{lease := Lease} = State) ->
    done(eetcd_kv:put(eetcd_kv:with_lease(eetcd_kv:new(?CLIENT), Lease), Key, <<>>), State);
run([<<"lock">>, Name], #{lease := Lease} = State) ->
    maybe
        Context = eetcd_lock:with_timeout(eetcd_lock:new(?CLIENT), infinity),
        {ok, #{key := Key}} ?= eetcd_lock:lock(Context, Name, Lease),
        {ok, "", State#{lock => Key}}
    end;
run([<<"unlock">>], #{lock := Key} = State) ->
    done(eetcd_lock:unlock(?CLIENT, Key), State);
run([<<"campaign">>, Name, Value], #{lease := Lease} = State) ->
    maybe
        {ok, Campaign} ?= eetcd_election:campaign_request(?CLIENT, Name, Lease, Value),
        {ok, #{campaign := #{} = Leader}} ?= await_campaign(Campaign),
        {ok, "", State#{leader => Leader}}
    end;
run([<<"resign">>], #{leader := Leader} = State) ->
    done(eetcd_election:resign(?CLIENT, Leader), State);
run([<<"observe">>, Name], State) ->
    Caller = self(),
    Observer = spawn_link(fun() ->
        Started = eetcd_election:observe(?CLIENT, Name, ?OBSERVE_MILLISECONDS),
        Caller ! {self(), Started},
        maybe
            {ok, Observation} ?= Started,
            observe(Observation)
        end
    end),
    receive
        {Observer, Result} -> done(Result, State)
    end.

-spec done({ok | error, term()}, state()) -> result().
done({ok, _}, State) -> {ok, "", State};
done({error, Reason}, _) -> {error, Reason}.

-spec login() -> eetcd:opts().
login() ->
    case {os:getenv("DRIVER_USER"), os:getenv("DRIVER_PASSWORD")} of
        {[_ | _] = Name, [_ | _] = Password} -> [{name, Name}, {password, Password}];
        _ -> []
    end.

-spec tls() -> eetcd:opts().
tls() ->
    case os:getenv("DRIVER_CA") of
        false ->
            [];
        Ca ->
            Files = [
                {cacertfile, Ca},
                {certfile, os:getenv("DRIVER_CERTIFICATE", "")},
                {keyfile, os:getenv("DRIVER_KEY", "")}
            ],
            [{transport, tls}, {tls_opts, [{verify, verify_peer} | Files]}]
    end.

%% The library does not resume a watch. It records the revision in each header for that.
-spec watch(binary(), integer()) -> no_return().
watch(Prefix, Revision) ->
    Range = eetcd_watch:with_prefix(eetcd_watch:with_key(eetcd_watch:new(), Prefix)),
    Request = eetcd_watch:with_start_revision(eetcd_watch:with_prev_kv(Range), Revision),
    Next =
        case eetcd_watch:watch(?CLIENT, Request) of
            {ok, Stream, _} -> report_events(Stream, Revision);
            {error, _} -> Revision
        end,
    timer:sleep(?RETRY_MILLISECONDS),
    watch(Prefix, Next).

%% Returns the revision at which to resume, when the stream has ended.
-spec report_events(eetcd_watch:watch_conn(), integer()) -> integer().
report_events(Stream, Next) ->
    case eetcd_watch:watch_stream(Stream, receive Message -> Message end) of
        {ok, Rest, #{header := #{revision := Revision}, events := Events}} ->
            _ = [io:format("event ~b~n", [At]) || #{kv := #{mod_revision := At}} <- Events],
            report_events(Rest, Revision + 1);
        {more, Rest} ->
            report_events(Rest, Next);
        unknown ->
            report_events(Stream, Next);
        {error, Reason} ->
            logger:warning("the watch has ended: ~0p", [Reason]),
            Next
    end.

-spec await_campaign(eetcd_election:campaign_ctx()) ->
    {ok, eetcd_election:campaign_ctx()} | {error, term()}.
await_campaign(#{stream_ref := Stream} = Campaign) ->
    Message = receive Received -> Received end,
    case {eetcd_election:campaign_response(Campaign, Message), Message} of
        {unknown, {gun_response, _, Stream, _, _, Headers}} -> {error, {unknown_response, Headers}};
        {unknown, _} -> await_campaign(Campaign);
        {Result, _} -> Result
    end.

-spec observe(eetcd_election:observe_ctx()) -> {error, term()}.
observe(Observation) ->
    case eetcd_election:observe_stream(Observation, receive Message -> Message end) of
        {ok, #{leader := #{value := Value}} = Next} ->
            io:format("leader ~s~n", [Value]),
            observe(Next);
        unknown ->
            observe(Observation);
        {error, Reason} ->
            {error, Reason}
    end.
