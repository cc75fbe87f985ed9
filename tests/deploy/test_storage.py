"""The disk caches and spill files fit in their volumes and in the pod's ephemeral storage."""

import pytest

from chart import RELEASED, WORKLOADS, Object, Objects, containers, render, settings, template

BUCKET = {"store": {"url": "s3://annals/db"}}
both_servers = pytest.mark.parametrize("part", WORKLOADS)


def cache_volumes(objects: Objects, part: str) -> list[Object]:
    return [volume for volume in template(objects, part)["spec"]["volumes"] if volume["name"] == "cache"]


def limited(size: str) -> Object:
    return {"resources": {"limits": {"ephemeral-storage": size}}}


@both_servers
@pytest.mark.parametrize(
    ("cache", "size", "disk"), [({}, "4096Mi", (16 << 30) // 5), ({"size": "5Ti"}, "5Ti", 4 << 40)]
)
def test_a_cache_has_its_own_volume_and_cannot_fill_it(part: str, cache: Object, size: str, disk: int) -> None:
    objects = render({part: {"cache": cache}})
    assert cache_volumes(objects, part) == [{"name": "cache", "emptyDir": {"sizeLimit": size}}]
    assert {"name": "cache", "mountPath": "/tmp/cache"} in containers(template(objects, part))[0]["volumeMounts"]
    assert settings(objects, part)["cache"] == {"folder": "/tmp/cache/segments", "disk": disk}


@both_servers
def test_a_cache_can_have_a_claim_without_changing_the_claim_templates(part: str) -> None:
    objects = render({part: {"cache": {"size": "500Mi", "volume": "ephemeral", "storageClass": "fast"}}})
    claim = cache_volumes(objects, part)[0]["ephemeral"]["volumeClaimTemplate"]["spec"]
    assert (claim["resources"]["requests"]["storage"], claim["storageClassName"]) == ("500Mi", "fast")
    assert len(objects.one("StatefulSet", "annals-transactor")["spec"]["volumeClaimTemplates"]) == 1


@both_servers
@pytest.mark.parametrize("values", [{"cache": {"size": ""}}, limited("300Mi")])
def test_there_is_no_cache_if_it_is_disabled_or_has_no_room(part: str, values: Object) -> None:
    objects = render(BUCKET | {part: values})
    assert not cache_volumes(objects, part) and "cache" not in settings(objects, part)


@both_servers
@pytest.mark.parametrize("cache", [{"disk": "20GiB"}, {"disk": "20GiB", "dir": "/scratch"}])
def test_a_cache_in_the_configuration_is_left_as_it_is(part: str, cache: Object) -> None:
    objects = render(BUCKET | {part: {"config": {"cache": cache}}})
    assert not cache_volumes(objects, part) and settings(objects, part)["cache"] == cache


def test_a_configured_folder_is_on_the_cache_volume() -> None:
    objects = render({"peer": {"cache": {"size": "1Gi"}, "config": {"cache": {"folder": "/cache/mine"}}}})
    assert {"name": "cache", "mountPath": "/cache"} in containers(template(objects, "peer"))[0]["volumeMounts"]


@both_servers
def test_a_pod_of_the_released_chart_can_restart_with_the_new_configuration(part: str) -> None:
    mounts = containers(template(render(BUCKET, chart=RELEASED), part))[0]["volumeMounts"]
    writable = tuple(f"{mount['mountPath']}/" for mount in mounts if not mount.get("readOnly"))
    assert settings(render(BUCKET), part)["cache"]["folder"].startswith(writable)


@both_servers
def test_the_default_cache_does_not_collide_with_an_extra_volume(part: str) -> None:
    volume = {"name": "cache", "emptyDir": {}}
    objects = render({"extraVolumes": [volume]})
    assert cache_volumes(objects, part) == [volume] and "cache" not in settings(objects, part)


@pytest.mark.parametrize(("part", "limit"), [("transactor", "1Gi"), ("peer", "9Gi")])
def test_the_default_cache_takes_only_what_a_limit_leaves(part: str, limit: str) -> None:
    objects = render(BUCKET | {part: limited(limit)})
    assert cache_volumes(objects, part)[0]["emptyDir"] == {"sizeLimit": "768Mi"}
    assert settings(objects)["queries"]["spill"] == 8 << 30


@pytest.mark.parametrize(
    ("values", "requested"),
    [
        ({}, None),
        (BUCKET, "4352Mi"),
        (BUCKET | {"transactor": {"cache": {"volume": "ephemeral"}}}, None),
        (BUCKET | {"transactor": limited("10Gi")}, None),
    ],
)
def test_a_transactor_requests_room_only_for_a_cache_that_it_fills(values: Object, requested: str | None) -> None:
    requests = containers(template(render(values), "transactor"))[0]["resources"]["requests"]
    assert requests.get("ephemeral-storage") == requested and requests["memory"] == "2Gi"


@pytest.mark.parametrize(
    ("peer", "spill", "requested"),
    [
        ({}, 8 << 30, "8448Mi"),
        ({"cache": {"size": "auto"}}, 8 << 30, "12544Mi"),
        ({"cache": {"size": "1Gi"}}, 8 << 30, "9472Mi"),
        ({"cache": {"size": "1Gi", "volume": "ephemeral"}}, 8 << 30, "8448Mi"),
        ({"config": {"queries": {"spill": 0}}}, 0, "256Mi"),
        ({"config": {"queries": {"spill": 20 << 30}}}, 20 << 30, "20736Mi"),
        ({"config": {"queries": {"spill": "1.5 GiB"}}}, "1.5 GiB", "1792Mi"),
        ({"config": {"queries": {"spill": "1GB"}}}, "1GB", "1210Mi"),
        ({"config": {"queries": {"spill_dir": "/scratch"}}}, 8 << 30, "256Mi"),
        ({"resources": {"requests": {"ephemeral-storage": "1Gi"}}}, 8 << 30, "1Gi"),
        (limited("2Gi") | {"cache": {"size": "1Gi"}}, 768 << 20, None),
        (limited("2Gi") | {"cache": {"size": "auto"}}, 1792 << 20, None),
        (limited("100M"), 0, None),
        (limited("1Ti"), 8 << 30, None),
    ],
)
def test_spill_files_fit_in_the_ephemeral_storage(peer: Object, spill: int | str, requested: str | None) -> None:
    objects = render({"peer": {"cache": {"size": ""}} | peer})
    assert settings(objects)["queries"]["spill"] == spill
    requests = containers(template(objects, "peer"))[0]["resources"]["requests"]
    assert requests.get("ephemeral-storage") == requested and requests["memory"] == "2Gi"
